#!/bin/bash
# pack.sh STATE_DIR BUILT_DIR [TAG]
# Packs a tree that `npm run build` has built as TAG (balsa:0.1.0) and loads it into the lab. The files are where the
# Dockerfile puts them, and the environment, user and entry point are read from it. build.sh runs the real Dockerfile.
. "$(dirname "$0")/common.sh" "$@"
cd "${2:?missing BUILT_DIR}"
tag=${3:-balsa:0.1.0}
[ -f dist/cli/main.js ] || fail "$PWD is not built: run npm run build there"
work=$(mktemp -d) root=$work/root
trap 'rm -rf "$work"' EXIT

install -d "$root" "$root/app" "$root/usr/local/bin"
install -d -m 700 -o 1000 -g 1000 "$root/data"
install -m 755 docker/ready.sh "$root/usr/local/bin/balsa-ready"
ln -s /app/dist/cli/main.js "$root/usr/local/bin/balsa"
node -e 'for (const [path, { dev }] of Object.entries(require("./package-lock.json").packages))
  if (path && !dev && fs.existsSync(path)) console.log(path)' >"$work/packages"
tar -c --hard-dereference --exclude={'*.map','*.d.ts','*.d.[cm]ts','*.md','classic-level/deps','prebuilds/'{android,darwin,win32}'-*'} \
  dist protos package.json LICENSE --files-from "$work/packages" | tar -x -C "$root/app"
pack_layer "$root" "$work/layer.tar"

config=$(node -p 'const lines = fs.readFileSync("Dockerfile", "utf8").replaceAll("\\\n", "").split("\n")
  const last = (name) => lines.findLast((line) => line.startsWith(`${name} `)).slice(name.length).trim()
  JSON.stringify({ Env: [process.argv[1], ...last("ENV").split(/ +/)], User: last("USER"), WorkingDir: last("WORKDIR"),
    Volumes: { [last("VOLUME")]: {} }, Entrypoint: JSON.parse(last("ENTRYPOINT")), Cmd: JSON.parse(last("CMD")) })' "$base_path")
pack_image "$work/image.tar" "$tag" "$config" "$base_layer" "$work/layer.tar"
"$here/load.sh" "$state" "$work/image.tar"
