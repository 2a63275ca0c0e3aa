package haproxy

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Change is an update to a pool's published keys.
type Change struct {
	Pool string
	// Revision is the latest revision included.
	Revision uint64
	// Reset means that Keys replaces all earlier state.
	Reset bool
	Keys  []Key
}

// Key is a put or delete of one of a pool's keys.
type Key struct {
	// Name is relative to pools/NAME/, such as instances/b-1.
	Name string
	// Value is nil for a deletion.
	Value []byte
}

// pool is the state decoded from a pool's keys.
type pool struct {
	// exists is set while the pool has a settings key.
	exists bool
	// partitions is the partition count, or 0 if the pool does not exist.
	partitions    int
	ttl, handover time.Duration
	instances     map[string]instance // by ID
	owners        map[int]ownership   // by partition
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
	State string `json:"state"`
}

const releasing = "releasing"

// releasing reports whether any owner has been asked to release a partition.
func (p *pool) releasing() bool {
	for _, o := range p.owners {
		if o.State == releasing {
			return true
		}
	}
	return false
}

// maxWait is how long a request waits for an owner: a little longer than the pool's TTL and handover time, but
// at least 15 seconds and at most about ten minutes. It is zero if the pool has no instances.
func (p *pool) maxWait() time.Duration {
	if len(p.instances) == 0 {
		return 0 // the instances may be cut off from Trivet, and then no owner will come
	}
	return min(max(p.ttl, p.handover, 10*time.Second), 10*time.Minute) + 5*time.Second
}

// apply applies a change and reports whether it may affect routing. It skips invalid keys, and returns the error
// of the first.
func (p *pool) apply(c Change) (matters bool, invalid error) {
	if c.Reset || p.instances == nil {
		*p = pool{instances: map[string]instance{}, owners: map[int]ownership{}}
		matters = true
	}
	for _, k := range c.Keys {
		kind, id, _ := strings.Cut(k.Name, "/")
		var err error
		switch kind {
		case "settings":
			var settings struct {
				Partitions int   `json:"partitions"`
				TTLMS      int64 `json:"ttl_ms"`
				HandoverMS int64 `json:"handover_ms"`
			}
			if p.exists = k.Value != nil; p.exists {
				err = json.Unmarshal(k.Value, &settings)
			}
			p.partitions = settings.Partitions
			p.ttl, p.handover = time.Duration(settings.TTLMS)*time.Millisecond, time.Duration(settings.HandoverMS)*time.Millisecond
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
		if err != nil && invalid == nil {
			invalid = fmt.Errorf("invalid value for pools/%s/%s: %w", c.Pool, k.Name, err)
		}
		matters = true
	}
	return matters, invalid
}

// set decodes a JSON value into entries[key], or deletes the entry if value is nil.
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
