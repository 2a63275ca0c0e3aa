package conformance

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"trivet/client"
)

// The functions in this file convert the arguments of a rule for the Go client. They panic if Go's types cannot
// express one.

func seconds(value any) time.Duration { return time.Duration(number(value) * float64(time.Second)) }

func int64Of(value any) (n int64) {
	must(json.Unmarshal([]byte(value.(json.Number)), &n))
	return n
}

func uint64Of(value any) (n uint64) {
	must(json.Unmarshal([]byte(value.(json.Number)), &n))
	return n
}

func timeOf(value any) time.Time {
	t, err := time.Parse(time.RFC3339, value.(object)["!time"].(string))
	must(err)
	return t
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// options returns the options of a call, except for its timeout and those that the caller handles.
func options[Option any](d *goDriver, fields object, handled ...string) (list []Option) {
	for name, value := range fields {
		if name != "timeout" && value != false && !slices.Contains(handled, name) {
			list = append(list, d.option(name, value).(Option))
		}
	}
	return list
}

// freshness returns the option max_staleness of a query, if it has one.
func (d *goDriver) freshness(fields object) []client.Freshness {
	if value, ok := fields["max_staleness"]; ok {
		return []client.Freshness{d.option("max_staleness", value).(client.Freshness)}
	}
	return nil
}

func (d *goDriver) option(name string, value any) any {
	switch name {
	case "ttl":
		return client.WithTTL(seconds(value))
	case "expires_at":
		return client.WithExpiresAt(timeOf(value))
	case "if_revision":
		return client.IfRevision(uint64Of(value))
	case "guard":
		if header, ok := value.(string); ok {
			return ownershipOf(header)
		}
		return d.resolve(value).(*client.Lock).Guard()
	case "idempotency_key":
		return client.WithIdempotencyKey(value.(string))
	case "min":
		return client.Min(int64Of(value))
	case "max":
		return client.Max(int64Of(value))
	case "where":
		return whereOf(value)
	case "limit":
		return client.Limit(int(int64Of(value)))
	case "after":
		return client.After(value.(string))
	case "revision":
		return client.AtRevision(uint64Of(value))
	case "max_staleness":
		return client.MaxStaleness(seconds(value))
	case "delay":
		return client.Delay(seconds(value))
	case "run_at":
		return client.RunAt(timeOf(value))
	case "group":
		return client.Group(value.(string))
	case "unique":
		return client.Unique(value.(string))
	case "wait":
		return client.WithWait(seconds(value))
	case "owner":
		return client.WithOwner(value.(string))
	case "concurrency":
		return client.Concurrency(int(int64Of(value)))
	case "max_attempts":
		return client.MaxAttempts(int(int64Of(value)))
	case "visibility":
		return client.Visibility(seconds(value))
	case "job_timeout":
		return client.JobTimeout(seconds(value))
	case "grace":
		return client.ShutdownGrace(seconds(value))
	case "backoff":
		return client.Backoff(seconds(value), time.Hour)
	}
	flags := object{
		"ttl_pauses": client.TTLPauses(), "keep_ttl": client.KeepLease(), "evictable": client.Evictable(),
		"reverse": client.Reverse(), "replace": client.Replace(), "ordered": client.Ordered(),
	}
	if value != true || flags[name] == nil {
		panic("there is no option " + name + " with this value")
	}
	return flags[name]
}

// ownershipOf converts a Trivet-Owner header, which has the form POOL/PARTITION=TOKEN.
func ownershipOf(header string) client.GuardOption {
	var partition int
	var token uint64
	pool, rest, _ := strings.Cut(header, "/")
	_, err := fmt.Sscanf(rest, "%d=%d", &partition, &token)
	must(err)
	return client.WithOwnership(pool, partition, token)
}

func onceOf(fields any) client.Once {
	var given struct {
		Prefix, Key, Request string
		TTL                  json.Number
	}
	must(decodeStrictly(fields, &given))
	return client.Once{Prefix: given.Prefix, Key: given.Key, Request: given.Request, TTL: seconds(given.TTL)}
}

// fieldAddition returns the option of a patch that stands for an add with a field.
func (d *goDriver) fieldAddition(c call) client.FieldOption {
	return client.AddField(c.Options["field"].(string), int64Of(c.Args[1]), options[client.BoundOption](d, c.Options, "field")...)
}

// whereOf converts a list of conditions, each of which is a field, an operator and usually an operand.
func whereOf(conditions any) (where client.Conditions) {
	for _, element := range conditions.([]any) {
		c := element.([]any)
		where = where.And(c[0].(string), c[1].(string), operandsOf(c[2:])...)
	}
	return where
}

// operandOf converts the times and the numbers that JSON lacks, also in a list.
func operandOf(value any) any {
	if list, ok := value.([]any); ok {
		return operandsOf(list)
	}
	switch tag, content := tagged(value); tag {
	case "":
		return value
	case "!time":
		return timeOf(value)
	default:
		n, err := strconv.ParseFloat(content.(string), 64)
		must(err)
		return n
	}
}

func operandsOf(values []any) (operands []any) {
	for _, value := range values {
		operands = append(operands, operandOf(value))
	}
	return operands
}

func queryOf(fields object) (q client.Query) {
	var given struct {
		Equal, In      []any
		Start, End     any
		StartAfter     any `json:"start_after"`
		EndAt          any `json:"end_at"`
		Prefix, After  string
		Reverse, Count bool
		Limit, Offset  int
		Timeout, Where any
		MaxStaleness   any `json:"max_staleness"`
	}
	must(decodeStrictly(fields, &given))
	if where, ok := fields["where"]; ok {
		q.Where = whereOf(where)
	}
	if given.In != nil {
		q.In = client.AnyOf(operandsOf(given.In))
	}
	q.Equal, q.Prefix = operandsOf(given.Equal), given.Prefix
	q.Start, q.End, q.StartAfter, q.EndAt = operandOf(given.Start), operandOf(given.End), operandOf(given.StartAfter), operandOf(given.EndAt)
	q.After, q.Reverse, q.Count, q.Limit, q.Offset = given.After, given.Reverse, given.Count, given.Limit, given.Offset
	return q
}

func indexOf(fields object) client.IndexSpec {
	spec := client.IndexSpec{Prefix: fields["prefix"].(string), Unique: fields["unique"] == true, Strict: fields["strict"] == true, Lenient: fields["strict"] == false}
	must(decodeStrictly(fields["fields"], &spec.Fields))
	return spec
}

// operation returns the write of a transaction that a call describes.
func (d *goDriver) operation(on *client.Client, c call) client.Op {
	switch c.Method {
	case "require":
		return client.OpRequire(c.text(0))
	case "insert":
		return client.OpInsert(c.text(0), bytesOf(c.Args[1]), options[client.OpPutOption](d, c.Options)...)
	case "put":
		return client.OpPut(c.text(0), bytesOf(c.Args[1]), options[client.OpPutOption](d, c.Options)...)
	case "patch":
		return client.OpPatch(c.text(0), bytesOf(c.Args[1]))
	case "delete":
		if prefix, ok := c.Options["prefix"]; ok {
			return client.OpDeleteRange(client.Prefix(prefix.(string)))
		}
		return client.OpDelete(c.text(0))
	case "add":
		if _, ok := c.Options["field"]; ok {
			return client.OpPatch(c.text(0), nil, d.fieldAddition(c))
		}
		return client.OpIncrement(c.text(0), int64Of(c.Args[1]), options[client.OpIncrementOption](d, c.Options)...)
	case "enqueue":
		return on.Queue(c.text(0)).OpEnqueue(bytesOf(c.Args[1]), options[client.DelayOption](d, c.Options)...)
	case "cancel_job", "delete_job":
		return on.Queue(c.text(0)).OpDeleteUnique(c.Options["unique"].(string))
	}
	panic("a transaction has no call " + c.Method)
}

// operations converts the API's JSON for puts, patches, deletes, additions, and operations on jobs.
func (d *goDriver) operations(on *client.Client, list any) (ops []client.Op) {
	for _, element := range list.([]any) {
		fields := merged(element.(object), nil)
		c := call{Method: fields["op"].(string), Args: []any{fields["key"], fields["json"]}, Options: fields}
		if queue, ok := fields["queue"]; ok {
			c.Args[0] = queue
		} else if c.Method == "add" {
			c.Args[1] = fields["delta"]
		}
		for _, name := range []string{"op", "key", "queue", "json", "delta"} {
			delete(fields, name)
		}
		ops = append(ops, d.operation(on, c))
	}
	return ops
}

// txn converts the API's JSON, with comparisons for equality of a field or a revision.
func (d *goDriver) txn(on *client.Client, fields object) *client.Txn {
	fields = merged(object{"if": []any{}, "then": []any{}, "else": []any{}}, fields)
	txn := on.Txn().Then(d.operations(on, fields["then"])...).Else(d.operations(on, fields["else"])...)
	for _, element := range fields["if"].([]any) {
		switch c := element.(object); [2]any{c["target"], c["op"]} {
		case [2]any{"field", "=="}:
			txn.If(client.FieldOf(c["key"].(string), c["field"].(string)).Equal(c["json"]))
		case [2]any{"mod_revision", "=="}:
			txn.If(client.ModRevisionOf(c["key"].(string)).Equal(uint64Of(c["number"])))
		default:
			panic("the driver lacks the comparison " + show(c))
		}
	}
	return txn
}
