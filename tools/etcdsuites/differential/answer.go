package differential

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// request returns a step's message as this target gets it: with its own revisions and
// the ids of its own leases.
func (t *target) request(m proto.Message) proto.Message {
	m = proto.Clone(m)
	t.translate(m.ProtoReflect())
	return m
}

func (t *target) translate(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList() && f.Message() != nil:
			for i := range v.List().Len() {
				t.translate(v.List().Get(i).Message())
			}
		case f.IsMap() || f.IsList():
		case f.Message() != nil:
			t.translate(v.Message())
		case f.Kind() != protoreflect.Int64Kind:
		case isRevision(string(f.Name())):
			// 0 and less mean something by themselves, and so do the greatest numbers.
			if n := v.Int(); 0 < n && n < 1<<40 {
				m.Set(f, protoreflect.ValueOfInt64(t.before+n))
			}
		case f.Name() == "lease" || f.Name() == "ID":
			if n := v.Int() - firstServerLease; 0 <= n && n < int64(len(t.chosen)) {
				m.Set(f, protoreflect.ValueOfInt64(t.chosen[n]))
			}
		}
		return true
	})
}

func isRevision(field string) bool { return field == "rev" || strings.HasSuffix(field, "revision") }

// message is an answer of gRPC as text.
func (t *target) message(m proto.Message) string {
	b, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return err.Error()
	}
	return t.json(b)
}

// json is an answer of JSON as text: what each cluster chooses for itself is replaced,
// revisions count from the start of the sequence. Text that is no JSON stays as it is.
// Of several values, as a stream has them, each is on a line of its own.
func (t *target) json(b []byte) string {
	var lines []string
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	for d.More() {
		var v any
		if err := d.Decode(&v); err != nil {
			return spaces.Replace(string(b))
		}
		lines = append(lines, line(t.plain("", v)))
	}
	return spaces.Replace(strings.Join(lines, "\n"))
}

// spaces are what protobuf's errors have between their words. Which of the two it is
// depends on the binary, so that nobody relies on the text.
var spaces = strings.NewReplacer("\u00a0", " ")

// A chosen number is one that a cluster chooses for itself. Whether there is one is
// compared: an answer has it, or has it not.
var chosenNumbers = []string{
	"cluster_id", "member_id", "memberID", "raft_term", "leader", "raftIndex", "raftTerm", "raftAppliedIndex",
	"dbSize", "dbSizeInUse", "dbSizeQuota", "authRevision",
}

// plain replaces within a JSON value, whose name is field.
func (t *target) plain(field string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		for name, inner := range v {
			v[name] = t.plain(name, inner)
		}
		remaining(v)
		return v
	case []any:
		for i := range v {
			v[i] = t.plain(field, v[i])
		}
		// etcd has leases by the time that is left, their keys in any order, and members by their
		// ids.
		if field == "leases" || field == "keys" || field == "members" {
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		}
		return v
	case string:
		return plainText(t.plainText(field, v))
	}
	return v
}

// plainText is a string that a report shows without quotes.
type plainText string

// line is a JSON value, as plain returns it, on one line.
func line(v any) string {
	var parts []string
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, name+":"+line(v[name]))
		}
		return "{" + strings.Join(parts, " ") + "}"
	case []any:
		for _, inner := range v {
			parts = append(parts, line(inner))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case plainText:
		return string(v)
	case json.Number:
		return "number " + v.String() // etcd has most numbers as strings
	}
	return fmt.Sprint(v)
}

func (t *target) plainText(field, s string) string {
	switch field {
	case "key", "value", "keys":
		// Bytes read better as what they are.
		if b, err := base64.StdEncoding.DecodeString(s); err == nil {
			return shorten(strconv.Quote(string(b)))
		}
		return s
	case "peerURLs", "clientURLs":
		return "(chosen)"
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		if _, err := strconv.ParseUint(s, 10, 64); err == nil && (slices.Contains(chosenNumbers, field) || field == "ID") {
			return "(chosen)"
		}
		return s
	}
	switch {
	case slices.Contains(chosenNumbers, field):
		return "(chosen)"
	case isRevision(field) && n > t.before:
		return strconv.FormatInt(n-t.before, 10)
	case field == "lease" || field == "ID":
		if i := slices.Index(t.chosen, n); i >= 0 {
			return strconv.Itoa(firstServerLease + i)
		}
		if n > 1<<32 {
			return "(chosen)"
		}
	}
	return s
}

func shorten(s string) string {
	const most = 100
	if len(s) <= most {
		return s
	}
	return fmt.Sprintf("%s… (%d bytes, %08x)", s[:most], len(s), crc32.ChecksumIEEE([]byte(s)))
}

// ttlSlack is how many seconds may pass between the grant of a lease and a question for
// what is left of it. Steps grant leases of longer times.
const ttlSlack = 60

// remaining replaces what is left of a lease by the time that it was granted, if it is
// about that.
func remaining(lease map[string]any) {
	granted, err1 := strconv.ParseInt(fmt.Sprint(lease["grantedTTL"]), 10, 64)
	left, err2 := strconv.ParseInt(fmt.Sprint(lease["TTL"]), 10, 64)
	if err1 == nil && err2 == nil && granted-ttlSlack < left && left <= granted {
		lease["TTL"] = "(all of it)"
	}
}
