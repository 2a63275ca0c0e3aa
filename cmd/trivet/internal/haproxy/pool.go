package haproxy

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Change is an update to a pool's published keys.
type Change struct {
	Pool string
	// Revision is the latest revision included.
	Revision uint64
	// Anew means that Keys replaces all earlier state.
	Anew bool
	Keys []Key
}

// Key is a key of a pool that was written or deleted.
type Key struct {
	// Name is relative to pools/NAME/, such as instances/b-1.
	Name string
	// Value is nil where the key was deleted.
	Value []byte
}

// pool is the state decoded from a pool's keys.
type pool struct {
	// exists: the pool was made, and not deleted since.
	exists bool
	// partitions is how many it has, 0 if it does not exist.
	partitions int
	instances  map[string]instance // by ID
	owners     map[int]ownership   // by partition
}

type instance struct {
	Address string `json:"address"`
	Weight  int    `json:"weight"`
	State   string `json:"state"`
	Token   uint64 `json:"token"`
}

type ownership struct {
	Owner string `json:"owner"`
	Token uint64 `json:"token"`
}

// apply applies a change and reports whether it affects routing.
func (p *pool) apply(c Change) (matters bool, err error) {
	if c.Anew || p.instances == nil {
		*p = pool{instances: map[string]instance{}, owners: map[int]ownership{}}
		matters = true
	}
	for _, k := range c.Keys {
		kind, id, _ := strings.Cut(k.Name, "/")
		switch kind {
		case "settings":
			var settings struct {
				Partitions int `json:"partitions"`
			}
			if p.exists = k.Value != nil; p.exists {
				err = json.Unmarshal(k.Value, &settings)
			}
			p.partitions = settings.Partitions
		case "instances":
			err = set(p.instances, id, k.Value)
		case "partitions":
			var n int
			if n, err = strconv.Atoi(id); err == nil {
				err = set(p.owners, n, k.Value)
			}
		default:
			continue
		}
		if err != nil {
			return true, fmt.Errorf("invalid value for pools/%s/%s: %w", c.Pool, k.Name, err)
		}
		matters = true
	}
	return matters, nil
}

// set sets or deletes an entry whose value is JSON.
func set[K comparable, V any](entries map[K]V, key K, value []byte) error {
	if value == nil {
		delete(entries, key)
		return nil
	}
	var v V
	if err := json.Unmarshal(value, &v); err != nil {
		return err
	}
	entries[key] = v
	return nil
}
