/*
 * Balsa's replication protocol, for one key. See README.md.
 *
 * Each step has a guard, `may_step`, and an effect, `step`. There are no messages: a step reads what its sender had at
 * some earlier time, so any message may be lost, late or duplicated. All state is on disk, so a crash is no step.
 *
 * NODES, TERMS, SLOTS (entries per term), WRITES and READS (in flight) are the bounds.
 * `Nodes` and `Writes` are sets, as bits.
 */

#define kept(rule)   (WEAKENED != rule)
#define only(i)      (1 << (i))
#define has(set, i)  (((set) & only(i)) != 0)
#define covers(a, b) (((b) & ~(a)) == 0)

/* ---- state ---- */

/*
 * A leader only appends, so the entries of all logs form a tree, and a log is just its last entry. An entry's id is its
 * term and its offset in that term, so a greater id is a more up-to-date log. Entry 0 has the initial configuration.
 */
STATE Writes writes[ENTRIES];     /* those that take effect up to here */
STATE Writes ended[ENTRIES];      /* those whose sessions have ended up to here */
STATE byte misordered[ENTRIES];
STATE EntryId config[ENTRIES];    /* the latest configuration entry, which has the next two */
STATE Nodes voters[ENTRIES];
STATE Nodes outgoing[ENTRIES];
STATE Nodes storedBy[ENTRIES];    /* acknowledged to its leader */

typedef Term {
  byte leader;
  EntryId tip;       /* 0 until it has a leader */
  EntryId commitAt;  /* 0 until its first entry commits */
  EntryId promised;  /* the newest entry that the leader holds as a fast write */
  EntryId start;     /* the log index of its first entry */
  EntryId inherited[TERMS + 1];  /* the last entry of each earlier term in its log */
  Writes acked       /* what clients may have been told is complete in this term */
}

/* A node is a disk. A machine that loses its disk returns as another node, and the old one takes no more steps. */
typedef Node {
  byte inTerm;
  EntryId last;
  Writes held;
  byte heldIn;
  Nodes votes;       /* not empty while it is a candidate */
  Writes carried[NODES]
}

/* A write, and its client's tally. */
typedef Write {
  Writes after;      /* those that were complete when it began */
  byte tallyTerm;
  EntryId tallyConfig;
  Nodes holders;
  byte needed        /* 0 until the leader holds it */
}

STATE Term term[TERMS + 1];
STATE Node node[NODES];
STATE Write request[WRITES];
STATE EntryId committed;
STATE Writes begun, complete;

/* A leader's round of reads, or a follower's request for a read index. */
typedef Read {
  byte readTerm;
  Writes mustSee;
  Nodes confirmed
}

STATE Read pending[READS];  /* oldest first */
STATE byte inFlight;

hidden byte size[NODE_SETS];
hidden int i, j, count, id, parent, fresh, recovered;

#define termOf(e)      ((e) / SLOTS)
#define first(t)       ((t) * SLOTS)
#define indexOf(e)     (term[termOf(e)].start + (e) % SLOTS)
#define precedes(a, b) (termOf(a) == termOf(b) -> (a) <= (b) : (a) <= term[termOf(b)].inherited[termOf(a)])
#define leads(t)       (term[t].tip != 0 && node[term[t].leader].inTerm == (t))
#define isReady(t)     (term[t].commitAt != 0)
#define hasRoom(t)     (term[t].tip % SLOTS < SLOTS - 1)

/* These take the last entry of a log. Its latest configuration applies, committed or not. */
#define votersAt(e)    voters[config[e]]
#define outgoingAt(e)  outgoing[config[e]]
#define isQuorum(s, e) (2 * size[(s) & votersAt(e)] > size[votersAt(e)] && \
                        (outgoingAt(e) == 0 || 2 * size[(s) & outgoingAt(e)] > size[outgoingAt(e)]))
#define isStable(e, upTo) (!kept(STABLE_MEMBERS) || outgoingAt(e) == 0 && precedes(config[e], upTo))
#define majority(e)    (size[votersAt(e)] / 2 + 1)
#define threshold(e)   (majority(e) / 2 + 1)
#define fastQuorum(e)  (kept(FAST_QUORUM) -> size[votersAt(e)] - majority(e) + threshold(e) : majority(e))

inline found(founders) {
  for (i : 1 .. NODE_SETS - 1) { size[i] = size[i / 2] + i % 2 }
  voters[0] = founders
}

/* ---- invariants, checked after every step ---- */

#define require(invariant, holds) if :: !(holds) -> printf(invariant); assert(false) :: else -> skip fi

inline checkInvariants() {
  fresh = 0;
  for (i : 1 .. TERMS) {
    require("violated: no acknowledged write is lost\n", term[i].tip == 0 || covers(writes[first(i)], fresh));
    fresh = fresh | term[i].acked
  }
  require("violated: one order per key\n", !misordered[committed])
}

/* ---- helpers ---- */

/* A node that acts in a term takes no more part in earlier ones. Their leaders' and its own tallies are void. */
inline enter(n, t) {
  if
  :: t > node[n].inTerm ->
    if
    :: leads(node[n].inTerm) && term[node[n].inTerm].leader == n ->
      for (i : first(node[n].inTerm) .. term[node[n].inTerm].tip) { storedBy[i] = 0 }
    :: else -> skip
    fi;
    node[n].inTerm = t
  :: else -> skip
  fi;
  node[n].votes = 0;
  for (i : 0 .. NODES - 1) { node[n].carried[i] = 0 }
}

inline begin(w) {
  if :: !has(begun, w) -> begun = begun | only(w); request[w].after = complete :: else -> skip fi
}

inline acknowledge(t, set) {
  term[t].acked = term[t].acked | set;
  complete = complete | set
}

/* Makes `id` the tip, after `parent`. Sessions drop duplicates. A write must follow those that completed before it. */
inline extend(t, set) {
  fresh = set & ~writes[parent] & ~ended[parent];
  writes[id] = writes[parent] | fresh;
  ended[id] = ended[parent];
  config[id] = config[parent];
  misordered[id] = misordered[parent] || (fresh & (fresh - 1)) != 0;
  for (i : 0 .. WRITES - 1) {
    if :: has(fresh, i) && !covers(writes[parent], request[i].after) -> misordered[id] = 1 :: else -> skip fi
  }
  term[t].tip = id
}

inline appendEntry(t, set) { parent = term[t].tip; id = parent + 1; extend(t, set) }

/* ---- elections ---- */

#define may_campaign(n, t) (t > node[n].inTerm)
inline campaign(n, t) { enter(n, t); node[n].votes = only(n) }

#define may_vote(n, c) (node[c].votes != 0 && node[c].inTerm > node[n].inTerm && node[c].last >= node[n].last)
inline vote(n, c) {
  enter(n, node[c].inTerm);
  node[c].votes = node[c].votes | only(n);
  node[c].carried[n] = node[n].held
}

/* The first entry recovers the writes that enough of exactly one majority hold. */
#define may_win(n) (node[n].votes != 0 && isQuorum(node[n].votes, node[n].last) && \
  (outgoingAt(node[n].last) != 0 || !kept(EXACT_MAJORITY) || \
   size[node[n].votes & votersAt(node[n].last)] == majority(node[n].last)))
inline win(n) {
  parent = node[n].last;
  id = first(node[n].inTerm);
  require("violated: one leader per term\n", term[termOf(id)].tip == 0);
  node[n].carried[n] = node[n].held;
  recovered = 0;
  for (j : 0 .. WRITES - 1) {
    count = 0;
    for (i : 0 .. NODES - 1) { count = count + (has(votersAt(parent), i) && has(node[n].carried[i], j)) }
    if
    :: outgoingAt(parent) == 0 && count >= threshold(parent) + !kept(THRESHOLD_AT_MOST) - !kept(THRESHOLD_AT_LEAST) ->
      recovered = recovered | only(j)
    :: else -> skip
    fi
  }
  enter(n, termOf(id));
  term[termOf(id)].leader = n;
  term[termOf(id)].start = indexOf(parent) + 1;
  for (i : 1 .. TERMS) { term[termOf(id)].inherited[i] = term[termOf(parent)].inherited[i] }
  term[termOf(id)].inherited[termOf(parent)] = parent;
  extend(termOf(id), recovered)
}

/* ---- the log ---- */

#define may_append(t, w) leads(t)
inline append(t, w) { begin(w); appendEntry(t, only(w)) }

/* An entry that does not concern the key. */
#define may_appendOther(t) leads(t)
inline appendOther(t) { appendEntry(t, 0) }

#define may_endSession(t, w) leads(t)
inline endSession(t, w) { appendEntry(t, 0); ended[id] = ended[id] | only(w) }

/* A node, which may be the leader itself, has the leader's log on its disk up to `e`, and acknowledges that. */
#define may_store(n, t, e) (term[t].tip != 0 && t >= node[n].inTerm && precedes(e, term[t].tip))
inline store(n, t, e) {
  enter(n, t);
  if :: !precedes(e, node[n].last) -> node[n].last = e :: else -> skip fi;
  for (i : (isReady(t) -> term[t].commitAt + 1 : first(t)) .. e) {
    storedBy[i] = (leads(t) -> storedBy[i] | only(n) : 0)
  }
}

/* A snapshot, from any leader. */
#define may_install(n, e) (precedes(e, committed) && !precedes(e, node[n].last))
inline install(n, e) { node[n].last = e }

#define may_commit(e) (leads(termOf(e)) && e > term[termOf(e)].commitAt && e <= term[termOf(e)].tip && \
  isQuorum(storedBy[e], term[termOf(e)].tip))
inline commit(e) {
  require("violated: one order per key\n", precedes(committed, e) || precedes(e, committed));
  if :: e > committed -> committed = e :: else -> skip fi;
  term[termOf(e)].commitAt = e;
  for (i : first(termOf(e)) .. e) { storedBy[i] = 0 }
  acknowledge(termOf(e), writes[e])
}

/* ---- membership: one voter at a time, or into a joint configuration and out of it ---- */

#define may_reconfigure(t, next, old) (leads(t) && isReady(t) && next != 0 && \
  precedes(config[term[t].tip], term[t].commitAt) && \
  (outgoingAt(term[t].tip) != 0 -> old == 0 && next == votersAt(term[t].tip) : \
   (old == 0 -> size[next ^ votersAt(term[t].tip)] <= 1 : old == votersAt(term[t].tip))))
inline reconfigure(t, next, old) {
  appendEntry(t, 0);
  config[id] = id;
  voters[id] = next;
  outgoing[id] = old
}

/* What Balsa prevents: an empty disk takes the place of a member, here one that has never led. */
#define may_impersonate(n) (!kept(NEW_DISK_IS_NEW_NODE) && term[1].leader != n && term[TERMS].leader != n)
inline impersonate(n) { enter(n, 0); node[n].inTerm = 0; node[n].last = 0; node[n].held = 0 }

/* ---- fast writes ---- */

/* The client counts a holder. `e` is the end of that node's log. */
inline tally(w, n, t, e, isLeader) {
  id = (kept(SAME_CONFIGURATION) -> indexOf(config[e]) : 0);
  if
  :: t > request[w].tallyTerm && kept(SAME_TERM) || t == request[w].tallyTerm && id > request[w].tallyConfig ->
    request[w].tallyTerm = t; request[w].tallyConfig = id; request[w].holders = 0; request[w].needed = 0
  :: t > request[w].tallyTerm && !kept(SAME_TERM) -> request[w].tallyTerm = t
  :: else -> skip
  fi;
  if
  :: t == request[w].tallyTerm && id == request[w].tallyConfig && !has(complete, w) ->
    request[w].holders = request[w].holders | only(n);
    if :: isLeader || !kept(LEADER_HOLDS) -> request[w].needed = fastQuorum(e) :: else -> skip fi;
    if
    :: request[w].needed > 0 && size[request[w].holders] >= request[w].needed ->
      acknowledge(t, only(w)); request[w].holders = 0; request[w].needed = 0
    :: else -> skip
    fi
  :: else -> skip
  fi
}

/* A copy that no client counts. That includes one that was dropped, and is back after a restart. */
#define may_keep(n, w) (node[n].held == 0 || !kept(ONE_WRITE_PER_KEY) && !has(node[n].held, w))
inline keep(n, w) { begin(w); node[n].held = node[n].held | only(w) }

#define may_hold(n, t, w) (may_keep(n, w) && term[t].tip != 0 && term[t].leader != n && \
  (t >= node[n].inTerm || !kept(NO_COPY_AFTER_VOTE)) && \
  has(votersAt(node[n].last), n) && isStable(node[n].last, committed))
inline hold(n, t, w) {
  enter(n, t);
  keep(n, w);
  node[n].heldIn = t;
  tally(w, n, t, node[n].last, false)
}

/* The leader holds a write once its entry `e` is on its disk, and unless an earlier entry has ended its session. */
#define may_promise(e, w) (leads(termOf(e)) && e <= term[termOf(e)].tip && \
  (has(writes[e], w) || !kept(LIVE_SESSION) && has(ended[e] & begun, w)) && \
  (e <= node[term[termOf(e)].leader].last || !kept(LEADER_DISK)) && \
  (isReady(termOf(e)) || !kept(HOLD_AFTER_RECOVERY)) && \
  has(votersAt(term[termOf(e)].tip), term[termOf(e)].leader) && isStable(term[termOf(e)].tip, term[termOf(e)].commitAt))
inline promise(e, w) {
  if :: e > term[termOf(e)].promised -> term[termOf(e)].promised = e :: else -> skip fi;
  tally(w, term[termOf(e)].leader, termOf(e), term[termOf(e)].tip, true)
}

/* A node has applied `e`, which has the write or is from a later term. */
#define may_drop(n, w, e) (has(node[n].held, w) && precedes(e, node[n].last) && precedes(e, committed) && \
  (has(writes[e] | ended[e], w) || termOf(e) > node[n].heldIn || !kept(DROP_WHEN_APPLIED)))
inline drop(n, w, e) { node[n].held = node[n].held & ~only(w); node[n].heldIn = 0 }

/* ---- read indexes ---- */

#define may_read(t) (inFlight < READS && term[t].tip != 0)
inline read(t) { pending[inFlight].readTerm = t; pending[inFlight].mustSee = complete; inFlight++ }

/* Reads are pipelined: whatever confirms or answers read `r` also serves the earlier ones of its term. */
#define serves(r, other) (pending[other].readTerm == pending[r].readTerm && (other <= r || !kept(READ_IN_ORDER)))
#define termOfRead(r)    term[pending[r].readTerm]

/* A reply to a heartbeat, a follower's own request, or the leader itself. */
#define may_confirm(n, r) (r < inFlight && node[n].inTerm <= pending[r].readTerm)
inline confirm(n, r) {
  for (i : 0 .. r) {
    if :: serves(r, i) -> pending[i].confirmed = pending[i].confirmed | only(n) :: else -> skip fi
  }
  skip
}

/* The reader then waits until it has applied `e`. Earlier reads stay, since they may be those of another node. */
#define may_answer(r, e) (r < inFlight && leads(pending[r].readTerm) && precedes(e, termOfRead(r).tip) && \
  (isQuorum(pending[r].confirmed, termOfRead(r).tip) || !kept(READ_CONFIRMED)) && \
  (isReady(pending[r].readTerm) || !kept(READ_AFTER_RECOVERY)) && \
  e >= termOfRead(r).commitAt && (e >= termOfRead(r).promised || !kept(READ_COVERS_HELD)))
inline answer(r, e) {
  inFlight--;
  for (i : 0 .. inFlight) {
    require("violated: no stale read\n", !serves(r, i) || covers(writes[e], pending[i].mustSee))
  }
  for (i : r + 1 .. inFlight) {
    pending[i - 1].readTerm = pending[i].readTerm;
    pending[i - 1].mustSee = pending[i].mustSee;
    pending[i - 1].confirmed = pending[i].confirmed
  }
  pending[inFlight].readTerm = 0; pending[inFlight].mustSee = 0; pending[inFlight].confirmed = 0
}
