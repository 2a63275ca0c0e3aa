package differential

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// shrink looks for a simpler sequence that ends in a mismatch, until it finds none or the
// time is over.
func (p pair) shrink(ctx context.Context, m *mismatch, most time.Duration) *mismatch {
	until := time.Now().Add(most)
	shorter := true
	// try reports whether a sequence ends in a mismatch too, and takes it if so.
	try := func(steps []step) bool {
		if time.Now().After(until) {
			return false
		}
		found, err := p.replay(ctx, steps)
		if err != nil || !found.unexpected() {
			return false
		}
		m, shorter = found, true
		return true
	}
	for shorter { // a field that is left out may have been the reason for a whole step
		shorter = false
		// Leave out ever smaller parts (delta debugging: Zeller and Hildebrandt, "Simplifying
		// and isolating failure-inducing input", 2002). The last step is the one that differs.
		for part := len(m.steps) / 2; part > 0; part /= 2 {
			for from := 0; from+part < len(m.steps); {
				if !try(slices.Concat(m.steps[:from], m.steps[from+part:])) {
					from += part
				}
			}
		}
		for i := 0; i < len(m.steps); i++ {
			for again := true; again; {
				again = slices.ContainsFunc(simpler(m.steps[i]), func(s step) bool {
					steps := slices.Clone(m.steps)
					steps[i] = s
					return try(steps)
				}) && i < len(m.steps)
			}
		}
	}
	return m
}

// simpler returns the step with one thing less in its request, for each that there is.
func simpler(s step) (all []step) {
	switch s := s.(type) {
	case call:
		if s.member != 0 {
			c := s
			c.member = 0
			all = append(all, c)
		}
		for i, r := range s.requests {
			for _, less := range without(r) {
				c := s
				c.requests = slices.Clone(s.requests)
				c.requests[i] = less
				all = append(all, c)
			}
		}
	case post:
		if s.member != 0 {
			c := s
			c.member = 0
			all = append(all, c)
		}
		if s.body != nil {
			for _, less := range without(s.body) {
				c := s
				c.body = less
				all = append(all, c)
			}
		}
	case watch:
		for _, less := range without(s.request) {
			c := s
			c.request = less
			all = append(all, c)
		}
	}
	return all
}

// without returns copies of a message that each lack one field or one element of a list, at
// any depth, the greatest first.
func without(m proto.Message) (all []proto.Message) {
	// change returns a copy in which something has been done to the same part.
	var walk func(part protoreflect.Message, change func(do func(protoreflect.Message)) proto.Message)
	walk = func(part protoreflect.Message, change func(func(protoreflect.Message)) proto.Message) {
		var inner []func()
		part.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if !f.IsList() {
				all = append(all, change(func(p protoreflect.Message) { p.Clear(f) }))
				if f.Message() != nil {
					inner = append(inner, func() {
						walk(v.Message(), func(do func(protoreflect.Message)) proto.Message {
							return change(func(p protoreflect.Message) { do(p.Mutable(f).Message()) })
						})
					})
				}
				return true
			}
			for i := range v.List().Len() {
				all = append(all, change(func(p protoreflect.Message) {
					l := p.Mutable(f).List()
					for j := i + 1; j < l.Len(); j++ {
						l.Set(j-1, l.Get(j))
					}
					l.Truncate(l.Len() - 1)
				}))
				if f.Message() != nil {
					inner = append(inner, func() {
						walk(v.List().Get(i).Message(), func(do func(protoreflect.Message)) proto.Message {
							return change(func(p protoreflect.Message) { do(p.Mutable(f).List().Get(i).Message()) })
						})
					})
				}
			}
			return true
		})
		if len(part.GetUnknown()) > 0 {
			all = append(all, change(func(p protoreflect.Message) { p.SetUnknown(nil) }))
		}
		for _, f := range inner {
			f()
		}
	}
	walk(m.ProtoReflect(), func(do func(protoreflect.Message)) proto.Message {
		c := proto.Clone(m)
		do(c.ProtoReflect())
		return c
	})
	return all
}
