package haproxy

import (
	"fmt"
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
	// off: it gets nothing.
	off mode = "maint"
)

// server is a slot, as HAProxy has it.
type server struct {
	name    string
	address string // IP:PORT
	weight  int
	mode    mode
}

// Bits of srv_admin_state. That a server is disabled in the configuration stays visible when it
// was enabled since, so that one is not looked at.
const (
	adminMaint = 0x01 | 0x02 | 0x20 | 0x40 // forced, inherited, no address
	adminDrain = 0x08 | 0x10
)

// serversOf reads the servers of a backend out of "show servers state": those whose names are
// the prefix and a number, in the order of these.
func serversOf(states, backend, prefix string) ([]server, error) {
	var columns []string
	numbers := map[string]int{}
	var servers []server
	for line := range strings.Lines(states) {
		words := strings.Fields(line)
		switch {
		case len(words) > 0 && words[0] == "#":
			columns = words[1:]
			continue
		case len(words) < 2 || len(words) != len(columns):
			continue // the version
		}
		value := func(name string) string {
			if i := slices.Index(columns, name); i >= 0 {
				return words[i]
			}
			return ""
		}
		name := value("srv_name")
		number, isSlot := slotNumber(name, prefix)
		if value("be_name") != backend || !isSlot {
			continue
		}
		admin, err1 := strconv.Atoi(value("srv_admin_state"))
		weight, err2 := strconv.Atoi(value("srv_uweight"))
		if err1 != nil || err2 != nil {
			return nil, fmt.Errorf("unrecognized HAProxy server state: %q", line)
		}
		s := server{name: name, address: net.JoinHostPort(value("srv_addr"), value("srv_port")), weight: weight, mode: ready}
		switch {
		case admin&adminMaint != 0:
			s.mode = off
		case admin&adminDrain != 0:
			s.mode = draining
		}
		numbers[name] = number
		servers = append(servers, s)
	}
	slices.SortFunc(servers, func(a, b server) int { return numbers[a.name] - numbers[b.name] })
	return servers, nil
}

// slotNumber is N of a server that server-template has named: the prefix and N.
func slotNumber(name, prefix string) (int, bool) {
	digits, ok := strings.CutPrefix(name, prefix)
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n > 0 && digits[0] != '+'
}

// sessionsOf reads how many requests each server of a backend has in flight out of "show stat".
func sessionsOf(stat, backend string) map[string]int {
	sessions := map[string]int{}
	for line := range strings.Lines(stat) {
		// The names before the fifth column have no commas in them.
		if words := strings.SplitN(line, ",", 6); len(words) == 6 && words[0] == backend {
			n, _ := strconv.Atoi(words[4])
			sessions[words[1]] = n
		}
	}
	return sessions
}

// withoutAges strips the age column from "show servers state", to avoid needless file writes.
func withoutAges(states string) string {
	var b strings.Builder
	for line := range strings.Lines(states) {
		if words := strings.Fields(line); len(words) > ageColumn && words[0] != "#" {
			words[ageColumn] = ""
			line = strings.Join(words, " ")
		}
		b.WriteString(line)
	}
	return b.String()
}

// ageColumn is that of srv_time_since_last_change, in the one version of the format that there is.
const ageColumn = 9
