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
)

// owners is an HAProxy map. countKey maps to the partition count, and PARTITION/COUNT to SLOT:TOKEN,
// so that a request reads the owner and its token atomically.
//
// A stale count would route a key to the wrong owner with a valid guard. It is therefore kept in the
// map, and repeated in each key in case the pool is recreated between a request's two lookups.
type owners map[string]string

const countKey = "partitions"

// foreignKey stands for all entries that do not belong into the map.
const foreignKey = ""

var ownerKey = regexp.MustCompile(`^[0-9]+/[0-9]+$`)

// replaceFrom is the number of changes at which the map is replaced, since each update scans it.
const replaceFrom = 64

// ownersOf is the map of a pool whose instances are in these slots. A partition is left out
// whose owner has none: any instance may get its requests, and pass them on.
func ownersOf(p *pool, to plan) owners {
	m := make(owners, len(p.owners)+1)
	if p.partitions == 0 {
		return m
	}
	count := strconv.Itoa(p.partitions)
	m[countKey] = count
	for n, o := range p.owners {
		if i, ok := to.place[o.Owner]; ok {
			m[strconv.Itoa(n)+"/"+count] = to.slots[i].name + ":" + strconv.FormatUint(o.Token, 10)
		}
	}
	return m
}

// readOwners reads a response of "show map", whose lines are a number of HAProxy's own, the key
// and the value.
func readOwners(text string) owners {
	m := owners{}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) != 3 {
			continue
		}
		key := words[1]
		if _, twice := m[key]; twice || key != countKey && !ownerKey.MatchString(key) {
			key = foreignKey
		}
		m[key] = words[2]
	}
	return m
}

// loadedMaps returns the paths in a response of "show map" without a name, whose lines begin with a number and a
// path in brackets.
func loadedMaps(text string) (paths []string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && words[0] != "#" {
			paths = append(paths, strings.Trim(words[1], "()"))
		}
	}
	return paths
}

// file is the map as HAProxy reads it when it starts.
func (m owners) file() []byte {
	var b bytes.Buffer
	for _, key := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s %s\n", key, m[key])
	}
	return b.Bytes()
}

// commandsTo turns the map of that name into another one; whole says that it is to be replaced
// instead.
func (m owners) commandsTo(to owners, name string) (commands []string, whole bool) {
	if _, foreign := m[foreignKey]; foreign {
		return nil, true
	}
	for key := range m {
		if _, stays := to[key]; !stays {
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
	if len(commands) >= replaceFrom {
		return nil, true
	}
	return commands, false
}

// replaceMap gives HAProxy a whole new map, which takes effect at once.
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
