package haproxy

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"trivet/internal/poolkeys"
)

// owners is the content of a pool's partition map in HAProxy. countKey maps to the partition count, and
// PARTITION/COUNT to SLOT:TOKEN, so that a request reads the owner and its token atomically. If the
// configuration holds requests, the suffix :wait on a partition's value makes its requests wait, and waitKey
// maps to the maximum wait in seconds.
//
// A stale count would route a key to the wrong owner with a valid guard. The count is therefore kept in the
// map, and repeated in each key in case the pool is recreated between a request's two lookups.
type owners map[string]string

const countKey, waitKey = "partitions", "wait"

// foreignKey represents all malformed and duplicate entries that readOwners finds.
const foreignKey = ""

var ownerKey = regexp.MustCompile(`^[0-9]+/[0-9]+$`)

// replaceFrom is the number of changed entries at or above which the whole map is replaced. Updating entries
// one by one is slow, because HAProxy scans the map for each update.
const replaceFrom = 64

// ownersOf builds a pool's map for a slot assignment. It omits partitions whose owner has no slot. Their
// requests first wait for an owner if holds is set, and then get status 503.
func ownersOf(p *pool, to plan, holds bool) owners {
	m := make(owners, len(p.Owners)+1)
	if holds {
		m[waitKey] = strconv.Itoa(int(p.maxWait().Seconds()))
	}
	if p.Partitions == 0 {
		return m
	}
	count := strconv.Itoa(p.Partitions)
	m[countKey] = count
	for n, o := range p.Owners {
		i, ok := to.place[o.Owner]
		if !ok {
			continue
		}
		slot, suffix := to.slots[i], ""
		if holds && (o.State == poolkeys.Releasing || slot.health == down) {
			suffix = ":wait"
		}
		m[strconv.Itoa(n)+"/"+count] = slot.name + ":" + strconv.FormatUint(o.Token, 10) + suffix
	}
	return m
}

// without returns the map without the entries that name these slots.
func (m owners) without(slots map[string]bool) owners {
	if len(slots) == 0 {
		return m
	}
	m = maps.Clone(m)
	maps.DeleteFunc(m, func(_, value string) bool {
		slot, _, _ := strings.Cut(value, ":")
		return slots[slot]
	})
	return m
}

// readOwners parses a response to "show map". Each line has HAProxy's entry ID, the key and the value.
func readOwners(text string) owners {
	m := owners{}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) != 3 {
			continue
		}
		key := words[1]
		if _, twice := m[key]; twice || key != countKey && key != waitKey && !ownerKey.MatchString(key) {
			key = foreignKey
		}
		m[key] = words[2]
	}
	return m
}

// loadedMaps returns the map paths in a response to "show map" without arguments. Each line of that response
// begins with a number and a path in parentheses.
func loadedMaps(text string) (paths []string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && words[0] != "#" {
			paths = append(paths, strings.Trim(words[1], "()"))
		}
	}
	return paths
}

// file returns the map in HAProxy's map file format.
func (m owners) file() []byte {
	var b bytes.Buffer
	for _, key := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s %s\n", key, m[key])
	}
	return b.Bytes()
}

// commandsTo returns the HAProxy commands that update the named map, whose entries are m, to the desired
// entries.
func (m owners) commandsTo(to owners, name string) (commands []string) {
	for key := range m {
		if _, stays := to[key]; !stays && key != foreignKey {
			commands = append(commands, fmt.Sprintf("del map %s %s", name, key))
		}
	}
	for key, value := range to {
		switch old, there := m[key]; {
		case !there:
			commands = append(commands, fmt.Sprintf("add map %s %s %s", name, key, value))
		case old != value:
			commands = append(commands, fmt.Sprintf("set map %s %s %s", name, key, value))
		}
	}
	return commands
}

// replaceMap atomically replaces the contents of a map in HAProxy.
func (s socket) replaceMap(ctx context.Context, name string, m owners) error {
	_, replies, err := s.run(ctx, "prepare map "+name)
	if err != nil {
		return err
	}
	if err := replies[0].err(); err != nil {
		return err
	}
	_, version, _ := strings.Cut(replies[0].text, ": ")
	for rest := m.file(); len(rest) > 0; {
		part := rest
		if len(part) > lineBytes {
			part = part[:bytes.LastIndexByte(part[:lineBytes], '\n')+1]
		}
		rest = rest[len(part):]
		if err := s.payload(ctx, "add map @"+version+" "+name, part); err != nil {
			return err
		}
	}
	_, replies, err = s.run(ctx, "commit map @"+version+" "+name)
	if err != nil {
		return err
	}
	return replies[0].err()
}
