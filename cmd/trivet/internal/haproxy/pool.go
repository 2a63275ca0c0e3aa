package haproxy

import (
	"fmt"
	"time"

	"trivet/internal/poolkeys"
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
type pool struct{ poolkeys.View }

// releasing reports whether any owner has been asked to release a partition.
func (p *pool) releasing() bool {
	for _, o := range p.Owners {
		if o.State == poolkeys.Releasing {
			return true
		}
	}
	return false
}

// maxWait is MaxWait, but at most about ten minutes. It is zero if the pool has no instances.
func (p *pool) maxWait() time.Duration {
	if len(p.Instances) == 0 {
		return 0 // the instances may be cut off from Trivet, and then no owner will come
	}
	return min(p.MaxWait(), 10*time.Minute+5*time.Second)
}

// apply applies a change and reports whether it may affect routing. It skips invalid keys, and returns the error
// of the first.
func (p *pool) apply(c Change) (matters bool, invalid error) {
	if matters = c.Reset; matters {
		*p = pool{}
	}
	for _, k := range c.Keys {
		known, err := p.Update(k.Name, k.Value)
		if err != nil && invalid == nil {
			invalid = fmt.Errorf("invalid value for pools/%s/%s: %w", c.Pool, k.Name, err)
		}
		matters = matters || known
	}
	return matters, invalid
}
