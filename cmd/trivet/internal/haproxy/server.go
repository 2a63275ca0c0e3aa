package haproxy

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
)

// mode is a server's administrative state.
type mode string

const (
	ready mode = "ready"
	// draining servers receive only requests routed to them by name.
	draining mode = "drain"
	// off servers receive nothing.
	off mode = "maint"
)

// health is the result of a server's health checks.
type health int

const (
	up health = iota
	// declining servers respond to health checks with 404. They receive only requests routed by name.
	declining
	down
)

// server is an HAProxy server, which provides one slot for an instance.
type server struct {
	name    string
	address string // IP:PORT
	weight  int
	mode    mode
	health  health
	// unnamed is set if the slot has an IP address in place of a host name.
	unnamed bool
}

// Bits of srv_admin_state.
const (
	adminForcedMaint = 0x01
	adminMaint       = adminForcedMaint | 0x02 | 0x20 // forced, inherited, or DNS resolution failed
	adminDrain       = 0x08 | 0x10
)

// states is a response to "show servers state".
type states struct {
	columns   []string
	rows      []stateRow
	byBackend map[string][]stateRow
}

// stateRow is one server's line in states.
type stateRow struct{ columns, words []string }

func (r stateRow) get(column string) string {
	if i := slices.Index(r.columns, column); i >= 0 {
		return r.words[i]
	}
	return ""
}

func (r stateRow) set(column, value string) {
	if i := slices.Index(r.columns, column); i >= 0 {
		r.words[i] = value
	}
}

func (r stateRow) number(column string) int {
	n, _ := strconv.Atoi(r.get(column))
	return n
}

func (r stateRow) admin() int { return r.number("srv_admin_state") }

func parseStates(text string) states {
	s := states{byBackend: map[string][]stateRow{}}
	for line := range strings.Lines(text) {
		switch words := strings.Fields(line); {
		case len(words) > 0 && words[0] == "#":
			s.columns = words[1:]
		case len(words) > 1 && len(words) == len(s.columns):
			row := stateRow{s.columns, words}
			s.rows = append(s.rows, row)
			s.byBackend[row.get("be_name")] = append(s.byBackend[row.get("be_name")], row)
		}
	}
	return s
}

// slots returns the servers of a backend whose names are the prefix and a number, in numeric order.
func (s states) slots(backend, prefix string) (slots []server) {
	for _, row := range s.byBackend[backend] {
		if _, ok := slotNumber(row.get("srv_name"), prefix); !ok {
			continue
		}
		slot := server{
			name: row.get("srv_name"), address: net.JoinHostPort(row.get("srv_addr"), row.get("srv_port")),
			weight: row.number("srv_uweight"), mode: ready, unnamed: row.get("srv_fqdn") == "-",
		}
		switch {
		case row.admin()&adminMaint != 0:
			slot.mode = off
		case row.admin()&adminDrain != 0:
			slot.mode = draining
		}
		switch row.get("srv_op_state") {
		case "0":
			slot.health = down
		case "3":
			slot.health = declining
		}
		slots = append(slots, slot)
	}
	slices.SortFunc(slots, func(a, b server) int {
		return cmp.Or(cmp.Compare(len(a.name), len(b.name)), cmp.Compare(a.name, b.name))
	})
	return slots
}

// slotNumber returns N for a name that server-template generated as the prefix followed by N.
func slotNumber(name, prefix string) (int, bool) {
	digits, ok := strings.CutPrefix(name, prefix)
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n > 0 && digits[0] != '+'
}

// serverStat is a server's line of "show stat".
type serverStat struct {
	// requests is the number of the server's requests that are queued or in flight.
	requests int
	// check is the result of the last health check, such as L4CON or L7STS 500.
	check string
}

// The positions of the "show stat" columns that are used. They are fixed, and no column before them is quoted,
// so splitting at commas is safe.
const statQueued, statSessions, statCheckStatus, statCheckCode = 2, 4, 36, 37

// parseStats parses a "show stat" response, and returns each server's statistics by BACKEND/SERVER.
func parseStats(text string) map[string]serverStat {
	stats := map[string]serverStat{}
	for line := range strings.Lines(text) {
		if words := strings.SplitN(line, ",", statCheckCode+2); len(words) > statCheckCode {
			queued, _ := strconv.Atoi(words[statQueued])
			sessions, _ := strconv.Atoi(words[statSessions])
			check := strings.Trim(words[statCheckStatus]+" "+words[statCheckCode], "* ") // * marks a check in progress
			stats[words[0]+"/"+words[1]] = serverStat{queued + sessions, check}
		}
	}
	return stats
}

// tableKeys returns the integer keys in a response to "show table".
func tableKeys(text string) (keys []int) {
	for word := range strings.FieldsSeq(text) {
		if digits, ok := strings.CutPrefix(word, "key="); ok {
			if n, err := strconv.Atoi(digits); err == nil {
				keys = append(keys, n)
			}
		}
	}
	return keys
}
