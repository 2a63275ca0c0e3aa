// Package poolkeys decodes the keys in which the state machine publishes a pool (store/internal/pools/keys.go), for the
// programs that route requests to its instances.
package poolkeys

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"
)

// The states of instances and partitions that affect routing.
const Ready, Releasing = "ready", "releasing"

// View is the state of a pool. The zero value is that of a pool that does not exist.
type View struct {
	Exists        bool
	Partitions    int
	TTL, Handover time.Duration
	Instances     map[string]Instance // by ID
	Owners        map[int]Ownership   // by partition
}

// Instance is the value of instances/ID.
type Instance struct {
	Address   string `json:"address"`
	State     string `json:"state"`
	Zone      string `json:"zone"`
	Weight    int    `json:"weight"`
	Releasing int    `json:"releasing"`
	Token     uint64 `json:"token"`
}

// Ownership is the value of partitions/N.
type Ownership struct {
	Owner string `json:"owner"`
	Token uint64 `json:"token"`
	State string `json:"state"`
}

// MaxWait returns how long a request waits for an owner: a little longer than it can take to replace one, and no
// less than with the default settings.
func (v *View) MaxWait() time.Duration {
	return max(v.TTL, v.Handover, 10*time.Second) + 5*time.Second
}

// Update applies the new value of a key, whose name is relative to pools/NAME/. An empty value is a deletion. It
// reports whether keys of this kind are part of the view. An invalid key is an error, and changes nothing.
func (v *View) Update(name string, value []byte) (known bool, err error) {
	switch kind, id, _ := strings.Cut(name, "/"); kind {
	case "settings":
		var s struct {
			Partitions int   `json:"partitions"`
			TTLMS      int64 `json:"ttl_ms"`
			HandoverMS int64 `json:"handover_ms"`
		}
		if len(value) > 0 {
			if err := json.Unmarshal(value, &s); err != nil {
				return true, err
			}
		}
		v.Exists, v.Partitions = len(value) > 0, max(s.Partitions, 0)
		v.TTL, v.Handover = time.Duration(s.TTLMS)*time.Millisecond, time.Duration(s.HandoverMS)*time.Millisecond
		return true, nil
	case "instances":
		return true, set(&v.Instances, id, value)
	case "partitions":
		n, err := strconv.Atoi(id)
		if err != nil {
			return true, err
		}
		return true, set(&v.Owners, n, value)
	}
	return false, nil
}

func set[K comparable, V any](entries *map[K]V, key K, value []byte) error {
	if len(value) == 0 {
		delete(*entries, key)
		return nil
	}
	var v V
	if err := json.Unmarshal(value, &v); err != nil {
		return err
	}
	if *entries == nil {
		*entries = map[K]V{}
	}
	(*entries)[key] = v
	return nil
}
