package recovery

import (
	"fmt"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/reflect/protoreflect"

	"trivet/internal/trivetpb"
)

// Discarded describes the log entries that Options.StopBefore leaves out.
type Discarded struct {
	FirstIndex, LastIndex uint64
	// Counts has the number of commands of each kind, such as "put", or "expire" for background work.
	// Configuration entries count as "membership_change", and entries that cannot be decoded as "unreadable".
	Counts map[string]int
	// FirstEntry has the kind and, if there is one, the key or name of each command in the first entry.
	FirstEntry []string
}

// discarded describes the log after the last entry that was replayed. It returns nil if there are no such
// entries, or if they are from a deposed leader (detectStaleLog).
func (r *recovery) discarded() (*Discarded, error) {
	last, err := r.logs.LastIndex()
	if err != nil || last <= r.last || r.stale {
		return nil, err
	}
	d := &Discarded{FirstIndex: r.last + 1, LastIndex: last, Counts: map[string]int{}}
	for i := d.FirstIndex; i <= last; i++ {
		var l raft.Log
		if err := r.logs.GetLog(i, &l); err != nil {
			return nil, err
		}
		d.add(&l)
	}
	return d, nil
}

func (d *Discarded) add(l *raft.Log) {
	if l.Type == raft.LogConfiguration {
		d.Counts["membership_change"]++
	}
	if l.Type != raft.LogCommand {
		return
	}
	var decoder trivetpb.Decoder
	entry, err := decoder.Entry(l.Data)
	if err != nil {
		d.Counts["unreadable"]++
		return
	}
	for _, c := range entry.Commands {
		kind, subject := kindAndSubject(c)
		d.Counts[kind]++
		if l.Index != d.FirstIndex {
			continue
		}
		if len(subject) > 0 {
			kind = fmt.Sprintf("%s %.200q", kind, subject)
		}
		d.FirstEntry = append(d.FirstEntry, kind)
	}
}

// kindAndSubject returns a command's field name in the protobuf schema, and the key, queue, pool or name that
// it acts on. It never exposes a stored value.
func kindAndSubject(c *trivetpb.Command) (kind string, subject []byte) {
	m, oneof := c.ProtoReflect(), protoreflect.Name("command")
	if op := c.GetOp(); op != nil {
		m, oneof = op.ProtoReflect(), "op"
	}
	field := m.WhichOneof(m.Descriptor().Oneofs().ByName(oneof))
	if field == nil {
		return "unknown", nil
	}
	switch body := m.Get(field).Message().Interface().(type) {
	case interface{ GetKey() []byte }:
		subject = body.GetKey()
	case interface{ GetQueue() []byte }:
		subject = body.GetQueue()
	case interface{ GetPool() []byte }:
		subject = body.GetPool()
	case interface{ GetName() []byte }:
		subject = body.GetName()
	case interface{ GetName() string }:
		subject = []byte(body.GetName())
	}
	return string(field.Name()), subject
}
