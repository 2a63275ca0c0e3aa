package haproxy

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// Change is what has become of a pool at a revision, in the keys that are published of it.
type Change struct {
	Pool string
	// Revision is the last one that is in it.
	Revision uint64
	// Anew: Keys is all that there is; what was told before is void.
	Anew bool
	Keys []Key
}

// Key is a key of a pool that was written or deleted.
type Key struct {
	// Name is behind pools/NAME/: instances/b-1, say.
	Name string
	// Value is nil where the key was deleted.
	Value []byte
}

// pool is a pool, as its keys say.
type pool struct {
	// exists: the pool was made, and not deleted since.
	exists bool
	// partitions is how many it has, 0 if it does not exist.
	partitions int
	instances  map[string]instance // by id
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

// apply takes a change in. It says whether there was anything in it that a balancer goes by;
// what followers say of themselves is not.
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
			return true, fmt.Errorf("pools/%s/%s is not what a pool publishes: %w", c.Pool, k.Name, err)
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
