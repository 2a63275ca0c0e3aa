package differential

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// A step is one request, or what belongs together on a stream. Steps have no state: the
// same one is sent to both targets, and again while a sequence is made shorter.
//
// Revisions in a step count from the start of its sequence: 1 is the revision of the
// empty store. Lease firstServerLease is the first one whose id the server chose, and so on.
type step interface {
	// send sends the step and returns the answer as text. Answers that mean the same are
	// equal texts.
	send(ctx context.Context, t *target) string
	// String is the step as a report shows it.
	String() string
}

// call is a call of a method of gRPC, of any kind.
type call struct {
	method   string // as in KV/Put
	requests []proto.Message
	raw      []byte // sent instead of a request, if it is not nil
	member   int    // which member is asked, modulo how many there are, or leader
	metadata []string
}

func (c call) String() string {
	var b strings.Builder
	b.WriteString(c.method)
	for _, r := range c.requests {
		fmt.Fprintf(&b, " {%s}", text(r))
	}
	if c.raw != nil {
		fmt.Fprintf(&b, " bytes %q", c.raw)
	}
	if c.metadata != nil {
		fmt.Fprintf(&b, " metadata %q", c.metadata)
	}
	return b.String() + at(c.member)
}

func at(member int) string {
	switch member {
	case 0:
		return ""
	case leader:
		return " @leader"
	}
	return fmt.Sprintf(" @%d", member)
}

// text is a message on one line.
func text(m proto.Message) string {
	// The library puts one or two spaces between fields, by chance.
	s := strings.ReplaceAll(prototext.MarshalOptions{}.Format(m), "  ", " ")
	const most = 400
	if len(s) > most {
		s = fmt.Sprintf("%s… (%d bytes)", s[:most], len(s))
	}
	return s
}

// post is a request to the JSON gateway, or to another path of the port.
type post struct {
	verb   string // POST if it is empty
	path   string
	body   proto.Message // sent as JSON; or
	json   string        // sent as it is
	member int
}

func (p post) String() string {
	verb, body := p.verb, p.json
	if verb == "" {
		verb = "POST"
	}
	if p.body != nil {
		body = "{" + text(p.body) + "} as JSON"
	}
	return strings.TrimSpace(verb+" "+p.path+" "+body) + at(p.member)
}

// watch sends a request on a stream of watches, which it opens first if there is none of
// this number. The answer is the one to this request; events are collected.
type watch struct {
	stream  int
	request proto.Message // a WatchRequest
	member  int           // of the stream, when it is opened
}

func (w watch) String() string {
	return fmt.Sprintf("Watch, stream %d {%s}%s", w.stream, text(w.request), at(w.member))
}

// events asks each stream of watches for what has happened since the last time.
type events struct{}

func (events) String() string { return "the events of all watches" }
