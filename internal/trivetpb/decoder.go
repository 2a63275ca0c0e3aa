package trivetpb

import "errors"

// Decoder is a faster UnmarshalVT for short-lived messages, such as log entries and requests. It differs in two
// ways:
//
//   - Keys and values may alias the input. Copy any that must outlive it.
//   - Messages are allocated together and reused after Reset, because allocating them costs more than decoding
//     them.
//
// The fast path covers puts, gets and transactions of them. Other or malformed input falls back to UnmarshalVT.
// The zero value is ready to use. It is not safe for concurrent use.
type Decoder struct {
	puts     arena[putMessages]
	gets     arena[getMessages]
	txns     arena[txnMessages]
	compares arena[Compare]
	commands arena[commandMessages]
	batchOps arena[BatchOp]
	// Backing arrays for repeated fields.
	opLists      lists[*Op]
	compareLists lists[*Compare]
	commandLists lists[*Command]
	batchOpLists lists[*BatchOp]

	entry Entry
	batch BatchRequest
}

type commandMessages struct {
	command Command
	op      Command_Op
}

type putMessages struct {
	op    Op
	opPut Op_Put
	put   PutOp
}

type getMessages struct {
	op    Op
	opGet Op_Get
	get   GetOp
}

type txnMessages struct {
	op    Op
	opTxn Op_Txn
	txn   TxnOp
}

// The tags of the fields on the fast path. They must match the field numbers in trivet.proto.
const (
	entryClock   = 1<<3 | varint
	entryLatest  = 4<<3 | varint
	entryUnix    = 3<<3 | varint
	entryCommand = 2<<3 | delimited

	commandOp      = 1<<3 | delimited
	commandSession = 3<<3 | varint
	commandSeq     = 4<<3 | varint
	commandAck     = 5<<3 | varint
	commandToken   = 9<<3 | varint
	commandReal    = 10<<3 | varint

	batchOp      = 1<<3 | delimited
	batchSession = 2<<3 | varint
	batchAck     = 3<<3 | varint

	batchOpOp  = 1<<3 | delimited
	batchOpSeq = 2<<3 | varint

	opPut = 1<<3 | delimited
	opGet = 3<<3 | delimited
	opTxn = 6<<3 | delimited

	getKey = 1<<3 | delimited

	putKey          = 1<<3 | delimited
	putValue        = 2<<3 | delimited
	putLease        = 3<<3 | varint
	putPrev         = 4<<3 | varint
	putPrecondition = 5<<3 | delimited
	putTTL          = 6<<3 | varint
	putTTLPauses    = 11<<3 | varint

	txnIf   = 1<<3 | delimited
	txnThen = 2<<3 | delimited
	txnElse = 3<<3 | delimited

	compareKey      = 1<<3 | delimited
	compareTarget   = 3<<3 | varint
	compareRelation = 4<<3 | varint
	compareNumber   = 5<<3 | varint
	compareValue    = 6<<3 | delimited
)

// Entry decodes a log entry, which is valid until Reset. The only limit on the input is the nesting depth of
// transactions; see unmarshalLogged.
func (d *Decoder) Entry(data []byte) (*Entry, error) {
	n := 0
	for rest := data; len(rest) > 0; {
		var tag byte
		switch tag, _, _, rest = nextField(rest); tag {
		case entryClock, entryUnix, entryLatest:
		case entryCommand:
			n++
		default:
			d.entry = Entry{}
			return &d.entry, unmarshalLogged(&d.entry, data)
		}
	}
	d.entry = Entry{Commands: d.commandLists.next(n)}
	for len(data) > 0 {
		tag, number, content, rest := nextField(data)
		switch data = rest; tag {
		case entryClock:
			d.entry.ClockMs = number
			continue
		case entryUnix:
			d.entry.UnixMs = number
			continue
		case entryLatest:
			d.entry.LatestUnixMs = number
			continue
		}
		c, err := d.Command(content)
		if err != nil {
			return nil, err
		}
		d.entry.Commands = append(d.entry.Commands, c)
	}
	return &d.entry, nil
}

// Command decodes a command, which is valid until Reset.
func (d *Decoder) Command(data []byte) (*Command, error) {
	m := d.commands.next()
	if d.command(m, data) {
		return &m.command, nil
	}
	m.command = Command{}
	return &m.command, unmarshalLogged(&m.command, data)
}

// unmarshalLogged decodes a log entry or command into an empty message. Messages nested too deeply are left
// empty instead of causing an error, which would stop the member. That is safe because all members reject such
// a txn regardless of its content.
func unmarshalLogged(m interface {
	Reset()
	unmarshalVT(data []byte, depth int) error
}, data []byte) error {
	err := m.unmarshalVT(data, maxDepth)
	if errors.Is(err, ErrTooDeep) {
		m.Reset()
		err = m.unmarshalVT(data, shallow)
	}
	return err
}

// command decodes into an empty message, and returns false if the input needs the generated decoder.
func (d *Decoder) command(m *commandMessages, data []byte) bool {
	for len(data) > 0 {
		tag, number, content, rest := nextField(data)
		switch data = rest; tag {
		case commandOp:
			if m.command.Command != nil {
				return false
			}
			if m.op.Op = d.op(content, false); m.op.Op == nil {
				return false
			}
			m.command.Command = &m.op
		case commandSession:
			m.command.Session = number
		case commandSeq:
			m.command.Seq = number
		case commandAck:
			m.command.Ack = number
		case commandToken:
			m.command.Token = number
		case commandReal:
			m.command.RealTime = number != 0
		default:
			return false
		}
	}
	return true
}

// Batch decodes a batch, which is valid until Reset.
func (d *Decoder) Batch(data []byte) (*BatchRequest, error) {
	n := 0
	for rest := data; len(rest) > 0; {
		var tag byte
		switch tag, _, _, rest = nextField(rest); tag {
		case batchOp:
			n++
		case batchSession, batchAck:
		default:
			d.batch = BatchRequest{}
			return &d.batch, d.batch.UnmarshalVT(data)
		}
	}
	d.batch = BatchRequest{Ops: d.batchOpLists.next(n)}
	for len(data) > 0 {
		tag, number, content, rest := nextField(data)
		switch data = rest; tag {
		case batchSession:
			d.batch.Session = number
		case batchAck:
			d.batch.Ack = number
		default:
			op := d.batchOps.next()
			if !d.batchOp(op, content) {
				*op = BatchOp{}
				if err := op.UnmarshalVT(content); err != nil {
					return nil, err
				}
			}
			d.batch.Ops = append(d.batch.Ops, op)
		}
	}
	return &d.batch, nil
}

// batchOp decodes into an empty message, and returns false if the input needs the generated decoder.
func (d *Decoder) batchOp(m *BatchOp, data []byte) bool {
	for len(data) > 0 {
		tag, number, content, rest := nextField(data)
		switch data = rest; {
		case tag == batchOpOp && m.Op == nil:
			if m.Op = d.op(content, false); m.Op == nil {
				return false
			}
		case tag == batchOpSeq:
			m.Seq = number
		default:
			return false // any other field, including guards
		}
	}
	return true
}

// Reset invalidates all decoded messages and drops their references to the input.
func (d *Decoder) Reset() {
	d.puts.reset()
	d.gets.reset()
	d.txns.reset()
	d.compares.reset()
	d.commands.reset()
	d.batchOps.reset()
	d.opLists.reset()
	d.compareLists.reset()
	d.commandLists.reset()
	d.batchOpLists.reset()
	d.entry, d.batch = Entry{}, BatchRequest{}
}

// op decodes an operation, or returns nil if the input needs the generated decoder.
func (d *Decoder) op(data []byte, inTxn bool) *Op {
	tag, _, content, rest := nextField(data)
	if len(rest) > 0 {
		return nil
	}
	switch tag {
	case opPut:
		m := d.puts.next()
		if !m.put.decode(content) {
			return nil
		}
		m.opPut.Put, m.op.Op = &m.put, &m.opPut
		return &m.op
	case opGet:
		tag, _, key, rest := nextField(content)
		if len(rest) > 0 || tag != getKey {
			return nil
		}
		m := d.gets.next()
		m.get.Key, m.opGet.Get, m.op.Op = key, &m.get, &m.opGet
		return &m.op
	case opTxn:
		if inTxn {
			return nil
		}
		m := d.txns.next()
		if !d.txn(&m.txn, content) {
			return nil
		}
		m.opTxn.Txn, m.op.Op = &m.txn, &m.opTxn
		return &m.op
	}
	return nil
}

// decode decodes into an empty message, and returns false if the input needs the generated decoder.
func (m *PutOp) decode(data []byte) bool {
	for len(data) > 0 {
		tag, number, content, rest := nextField(data)
		switch data = rest; tag {
		case putKey:
			m.Key = content
		case putValue:
			m.Value = content
		case putLease:
			m.Lease = number
		case putPrev:
			m.Prev = number != 0
		case putPrecondition:
			if m.Precondition == nil {
				m.Precondition = &Precondition{}
			}
			if m.Precondition.UnmarshalVT(content) != nil {
				return false
			}
		case putTTL:
			m.TtlMs = number
		case putTTLPauses:
			m.TtlPauses = number != 0
		default:
			return false
		}
	}
	return true
}

// decode decodes into an empty message, and returns false if the input needs the generated decoder.
func (m *Compare) decode(data []byte) bool {
	for len(data) > 0 {
		tag, number, content, rest := nextField(data)
		switch data = rest; tag {
		case compareKey:
			m.Key = content
		case compareTarget:
			m.Target = Compare_Target(number)
		case compareRelation:
			m.Relation = Compare_Relation(number)
		case compareNumber:
			m.Number = number
		case compareValue:
			m.Value = content
		default:
			return false // any other field, including a range
		}
	}
	return true
}

// txn decodes into an empty message, and returns false if the input needs the generated decoder.
func (d *Decoder) txn(m *TxnOp, data []byte) bool {
	var compares, then, otherwise int
	for rest := data; len(rest) > 0; {
		var tag byte
		switch tag, _, _, rest = nextField(rest); tag {
		case txnIf:
			compares++
		case txnThen:
			then++
		case txnElse:
			otherwise++
		default:
			return false
		}
	}
	m.If, m.Then, m.Else = d.compareLists.next(compares), d.opLists.next(then), d.opLists.next(otherwise)
	for len(data) > 0 {
		tag, _, content, rest := nextField(data)
		if data = rest; tag == txnIf {
			c := d.compares.next()
			if !c.decode(content) {
				*c = Compare{}
				if c.UnmarshalVT(content) != nil {
					return false
				}
			}
			m.If = append(m.If, c)
			continue
		}
		op := d.op(content, true)
		if op == nil {
			if op = new(Op); op.UnmarshalVT(content) != nil {
				return false
			}
		}
		if tag == txnThen {
			m.Then = append(m.Then, op)
		} else {
			m.Else = append(m.Else, op)
		}
	}
	return true
}
