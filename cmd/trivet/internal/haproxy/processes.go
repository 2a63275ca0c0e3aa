package haproxy

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
)

// processes tracks HAProxy's current process, and the former ones that still serve requests.
type processes struct {
	current *tracked // nil until HAProxy has responded
	former  []*tracked
}

// tracked is one HAProxy process.
type tracked struct {
	process
	// identity is the result of identify when the process was first seen.
	identity string
	// session is nil if the process cannot be queried.
	session *session
	// pools has each pool's last known state in a former process, whose slots can no longer change.
	pools map[*followed]*frozen
}

// frozen is a pool's state in a former HAProxy process.
type frozen struct {
	slots  []server
	owners owners
	holds  bool
}

// identify returns PID:START if this machine runs an HAProxy with that process ID, otherwise "". It
// needs Linux, and HAProxy in the same PID namespace.
func identify(pid string) string {
	stat, _ := os.ReadFile("/proc/" + pid + "/stat")
	end := bytes.LastIndexByte(stat, ')')
	const state, startTime = 0, 19 // field positions after the process name; see proc_pid_stat(5)
	fields := strings.Fields(string(stat[end+1:]))
	if len(fields) <= startTime || fields[state] == "Z" || !bytes.Contains(stat[:max(end, 0)], []byte("haproxy")) {
		return ""
	}
	return pid + ":" + fields[startTime]
}

// list returns the known identities of the processes, each preceded by a space.
func (ps *processes) list() (list string) {
	for _, t := range ps.all() {
		if t.identity != "" {
			list += " " + t.identity
		}
	}
	return list
}

func (ps *processes) all() []*tracked {
	if ps.current == nil {
		return ps.former
	}
	return append(slices.Clip(ps.former), ps.current)
}

func (ps *processes) close() {
	for _, t := range ps.all() {
		t.detach()
	}
}

// replace makes another process the current one.
func (ps *processes) replace(with process, pools []*followed) {
	if old := ps.current; old != nil {
		old.pools = map[*followed]*frozen{}
		for _, p := range pools {
			old.pools[p] = &frozen{p.slots, p.owners, p.holds}
		}
		ps.former = append(ps.former, old)
	}
	next := &tracked{process: with, identity: identify(strconv.Itoa(with.pid))}
	// During a reload, the old and new processes may respond in turn, so the new current process may already be
	// listed as a former one.
	ps.former = slices.DeleteFunc(ps.former, func(t *tracked) bool {
		same := t.process == with || t.identity != "" && t.identity == next.identity
		if same {
			next.session = t.session
		}
		return same
	})
	ps.current = next
}

// keepAttached opens a session with the current process, or sends a command on the existing session so that it
// does not time out.
func (ps *processes) keepAttached(ctx context.Context, s socket) {
	if t := ps.current; t.query("show info") == "" {
		t.session, _ = s.attach(ctx, t.process) // on failure, the next check tries again
	}
}

// prune forgets the former processes that have no clients left, and closes their sessions so that they can
// exit. A process without a session is forgotten once it has exited, or at once if its identity is unknown.
func (ps *processes) prune() {
	ps.former = slices.DeleteFunc(ps.former, func(t *tracked) bool {
		info := t.query("show info")
		if t.session == nil {
			pid, _, _ := strings.Cut(t.identity, ":")
			return t.identity == "" || identify(pid) != t.identity
		}
		idle := field(info, "Stopping") == "1" && field(info, "CurrConns") == "0"
		if idle {
			t.detach()
		}
		return idle
	})
}

// query runs a command in the session. If that fails, it closes the session and returns "".
func (t *tracked) query(command string) string {
	if t.session == nil {
		return ""
	}
	output, err := t.session.run(command)
	if err != nil {
		t.detach()
	}
	return output
}

func (t *tracked) detach() {
	t.session.close()
	t.session = nil
}

// updateMap updates a former process's map, because its open connections can still bring requests.
func (t *tracked) updateMap(p *followed, addresses map[string]string) {
	old := t.pools[p]
	if old == nil || old.owners == nil || t.session == nil {
		return
	}
	byAddress := map[string]int{}
	for i, s := range old.slots {
		if s.mode != off {
			byAddress[s.address] = i
		}
	}
	to := plan{slots: slices.Clone(old.slots), place: map[string]int{}}
	for id, address := range addresses {
		if i, ok := byAddress[address]; ok {
			to.place[id], to.slots[i].health = i, up // a former process runs no health checks
		}
	}
	wanted := ownersOf(&p.pool, to, old.holds)
	for _, command := range old.owners.commandsTo(wanted, p.mapFile) {
		t.query(command)
	}
	old.owners = wanted
}

// abortRequests aborts a former process's requests to the given addresses, so that they are retried at the next owner.
// It names each stream, because a process that is stopping refuses commands for a whole server.
func (t *tracked) abortRequests(p *followed, addresses []string) {
	slots, holds := p.slotsIn(t)
	names := slotsAt(slots, addresses)
	if !holds || len(names) == 0 {
		return
	}
	for line := range strings.Lines(t.query("show sess")) {
		if slices.ContainsFunc(names, func(slot string) bool { return strings.Contains(line, " be="+p.Name+" srv="+slot+" ") }) {
			stream, _, _ := strings.Cut(line, ":")
			t.query("shutdown session " + stream)
		}
	}
}
