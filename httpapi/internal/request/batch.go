package request

import (
	"math"
	"net/http"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// The indexes in batchFields.
const (
	batchOps = iota
	batchSession
	batchAck
)

var batchFields = []string{batchOps: "ops", batchSession: "session", batchAck: "ack"}

// Batch reads a batch in JSON.
func Batch(data []byte) (*trivetpb.BatchRequest, *trivetpb.Problem) {
	d := newDecoder(data)
	req := &trivetpb.BatchRequest{}
	seen, err := d.Object(batchFields, func(place int) (err *strictjson.Error) {
		switch place {
		case batchSession:
			if req.Session, err = d.Uint(MaxNumber); err == nil && req.Session == 0 {
				err = d.Fail("must be a positive session ID")
			}
		case batchAck:
			req.Ack, err = d.Uint(MaxNumber)
		default:
			err = d.Array(func() (err *strictjson.Error) {
				if len(req.Ops) == MaxBatchOps {
					return &strictjson.Error{Refused: tooManyOps()}
				}
				op := &trivetpb.BatchOp{}
				op.Op, err = d.decodeOp(op)
				req.Ops = append(req.Ops, op)
				return err
			})
		}
		return err
	})
	if err == nil {
		err = d.End()
	}
	switch {
	case err != nil:
		return nil, err.Problem()
	case !seen.Has(batchOps):
		return nil, Invalid("field ops is missing")
	case seen.Has(batchAck) && req.Session == 0:
		return nil, Invalid("field ack requires session")
	}
	return req, checkSeqs(req)
}

// ProtoBatch decodes a batch in protobuf. If a BatchOp has no operation, it gets an empty
// one, which store.Check refuses. The result belongs to the decoder, and points into data.
func ProtoBatch(d *trivetpb.Decoder, data []byte) (*trivetpb.BatchRequest, *trivetpb.Problem) {
	if p := checkBatchWire(data); p != nil {
		return nil, p
	}
	req, err := d.Batch(data)
	if err != nil {
		return nil, Invalid("the body is not a valid BatchRequest")
	}
	if req.Ack != 0 && req.Session == 0 {
		return nil, Invalid("field ack requires session")
	}
	for i, op := range req.Ops {
		if op.Op == nil {
			op.Op = &trivetpb.Op{}
		}
		if op.Query != nil && (op.Op.Op != nil || len(op.Guards) > 0 || op.Seq != 0) {
			return nil, Invalid("ops[%d]: a query takes no op, guards or seq", i)
		}
		if p := checkGuards(op.Guards); p != nil {
			return nil, Invalid("ops[%d]: %s", i, p.Detail)
		}
		switch op.Op.Op.(type) {
		case *trivetpb.Op_Get, *trivetpb.Op_Range, *trivetpb.Op_Require:
			if len(op.Guards) > 0 || op.Seq != 0 {
				return nil, Invalid("ops[%d]: guards and seq apply only to writes", i)
			}
		}
	}
	return req, checkSeqs(req)
}

// checkSeqs checks the identities of the writes in a batch. With a session, every write needs its
// own seq above ack; without one, no operation may have a seq.
func checkSeqs(req *trivetpb.BatchRequest) *trivetpb.Problem {
	if max(req.Session, req.Ack) > MaxNumber {
		return Invalid("session and ack must be less than 2^53")
	}
	var last uint64
	ascending := true
	for i, op := range req.Ops {
		switch {
		case op.Seq == 0 && req.Session != 0 && op.Op.Op != nil && !store.ReadOnly(op.Op):
			return Invalid("ops[%d]: each write in a batch with a session needs a seq", i)
		case op.Seq == 0:
			continue
		case req.Session == 0:
			return Invalid("ops[%d]: seq requires a batch with a session", i)
		case op.Seq > MaxNumber:
			return Invalid("ops[%d]: seq must be less than 2^53", i)
		case op.Seq <= req.Ack:
			return Invalid("ops[%d]: seq %d is not above ack, so it was already acknowledged", i, op.Seq)
		}
		ascending = ascending && op.Seq > last
		last = op.Seq
	}
	if ascending {
		return nil // the usual case: ascending numbers cannot repeat
	}
	seqs := make(map[uint64]bool, len(req.Ops))
	for i, op := range req.Ops {
		if op.Seq != 0 && seqs[op.Seq] {
			return Invalid("ops[%d]: seq %d is given more than once", i, op.Seq)
		}
		seqs[op.Seq] = true
	}
	return nil
}

// PartHeader ends each range of a batch once its keys and values reach the given number of bytes. A result that
// ends early has More set, and the caller asks for the rest. It only applies to responses in protobuf, and to
// ranges in the order of their keys at the present revision: a caller
// could not continue any other range.
const PartHeader = "Trivet-Part-Bytes"

// PartBytes returns the value of PartHeader, capped at PageBytes, or 0 if it is missing or invalid.
func PartBytes(h http.Header) int {
	n, ok := ParseDigits(h.Get(PartHeader))
	if !ok {
		return 0
	}
	return int(min(n, PageBytes))
}

// ResultHeader limits the result of each read in a batch, except for queries and for ranges that are read in parts.
// The results of a batch arrive together, so a client sends it to keep one large read from delaying the others.
const ResultHeader = "Trivet-Result-Bytes"

// ResultBytes returns the value of ResultHeader, or math.MaxInt32 if it is larger or missing.
func ResultBytes(h http.Header) (int, *trivetpb.Problem) {
	if len(h[ResultHeader]) == 0 {
		return math.MaxInt32, nil
	}
	n, ok := ParseDigits(h[ResultHeader][0])
	if !ok {
		return 0, Invalid("%s must be a number of bytes", ResultHeader)
	}
	return int(min(n, math.MaxInt32)), nil
}
