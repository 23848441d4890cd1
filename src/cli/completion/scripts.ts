// Each script passes the line to `balsa completion SHELL --line`, so it keeps working after Balsa is upgraded. The
// output is `files`, or `words` followed by one line per candidate. Keys are untrusted input, so the scripts never
// evaluate the output.

const BASH = `_balsa() {
  local kind rest
  COMPREPLY=()
  {
    read -r kind
    while IFS= read -r rest; do COMPREPLY+=("$2$rest"); done
  } < <(balsa completion bash --line="\${COMP_LINE:0:COMP_POINT}" 2>/dev/null </dev/null)
  if [[ $kind == files ]]; then
    compopt -o default 2>/dev/null
  elif [[ \${COMPREPLY[0]-} == */ ]]; then
    compopt -o nospace 2>/dev/null
  fi
  return 0
}
complete -F _balsa balsa
`

const ZSH = `#compdef balsa
_balsa() {
  local line tab=$'\\t' before=$compstate[nmatches]
  local -a lines described plain folders
  lines=("\${(@f)$(balsa completion zsh --line="\${(j: :)words[1,CURRENT]}" 2>/dev/null </dev/null)}")
  if [[ $lines[1] == files ]]; then
    compset -P '--*='
    _files
    return
  fi
  for line in "\${(@)lines[2,-1]}"; do
    case $line in
      *$tab*) described+=("\${line/$tab/:}") ;;
      */) folders+=("$line") ;;
      *) plain+=("$line") ;;
    esac
  done
  _describe balsa described
  compadd -a plain
  compadd -S '' -a folders
  (( compstate[nmatches] > before ))
}
if [[ $funcstack[1] == _balsa ]]; then _balsa; else compdef _balsa balsa; fi
`

const FISH = `function __balsa_complete
    set -l line (commandline --current-process --cut-at-cursor)
    set -l lines (balsa completion fish --line="$line" 2>/dev/null </dev/null)
    if test "$lines[1]" = files
        # fish falls back to ordinary file completion for an unknown command.
        complete --do-complete "__balsa_files "(commandline --current-token --cut-at-cursor)
    else
        string join -- \\n $lines[2..]
    end
end
complete --command balsa --no-files --arguments '(__balsa_complete)'
`

/** The completion script for each shell. */
export const SCRIPTS = Object.freeze({ bash: BASH, zsh: ZSH, fish: FISH })
