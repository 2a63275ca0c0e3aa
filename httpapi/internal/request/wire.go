package request

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"trivet/internal/trivetpb"
	"trivet/store"
)

// Checks of a protobuf body before it is decoded. The generated decoder would accept three things
// that must be refused:
//
//   - Size. An empty message has two bytes, but takes a hundred in memory. So operations are
//     counted first.
//   - Depth. By the schema, a txn can contain a txn, and so on. The decoder is recursive, and a
//     stack overflow ends the process.
//   - Unknown fields. A newer client may rely on one, such as a guard on a write. So they are
//     refused, as in JSON.

// wireForm describes a message that a request may contain.
type wireForm struct {
	name protoreflect.Name
	// fields is indexed by field number. Unused numbers have an empty name.
	fields []wireField
	limit  wireLimit
}

// wireLimit says which limit a message counts against.
type wireLimit uint8

const (
	asOperation wireLimit = iota + 1
	asElement
	asDepth
)

var wireLimits = map[protoreflect.Name]wireLimit{
	"BatchOp": asOperation, "Op": asElement, "Compare": asElement, "Guard": asElement,
	"Increment": asElement, "Condition": asElement, "TxnOp": asDepth,
}

type wireField struct {
	name protoreflect.Name
	kind protowire.Type
	// form is nil if the field is not a message.
	form *wireForm
}

// batchForm describes BatchRequest and all messages in it. It is created from the schema.
var batchForm = newWireForm((&trivetpb.BatchRequest{}).ProtoReflect().Descriptor(), map[protoreflect.FullName]*wireForm{})

func newWireForm(d protoreflect.MessageDescriptor, made map[protoreflect.FullName]*wireForm) *wireForm {
	if f := made[d.FullName()]; f != nil {
		return f
	}
	form := &wireForm{name: d.Name(), limit: wireLimits[d.Name()]}
	made[d.FullName()] = form
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		field := wireField{name: fd.Name(), kind: wireType(fd.Kind())}
		if fd.Message() != nil {
			field.form = newWireForm(fd.Message(), made)
		}
		for len(form.fields) <= int(fd.Number()) {
			form.fields = append(form.fields, wireField{})
		}
		form.fields[fd.Number()] = field
	}
	return form
}

func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.MessageKind, protoreflect.BytesKind, protoreflect.StringKind:
		return protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	default:
		return protowire.VarintType
	}
}

// wireCheck counts the elements of one body.
type wireCheck struct {
	// ops counts the batch's top-level operations. elements counts operations at any depth, comparisons, guards
	// and increments.
	ops, elements int
}

// checkBatchWire checks an encoded BatchRequest, and returns what is wrong with it.
func checkBatchWire(data []byte) *trivetpb.Problem {
	return (&wireCheck{}).message(batchForm, data, 0)
}

// message checks a message nested in the given number of txns. Only txns are recursive, so limiting them bounds
// the depth.
func (w *wireCheck) message(form *wireForm, data []byte, txns int) *trivetpb.Problem {
	for len(data) > 0 {
		number, kind, n := protowire.ConsumeTag(data)
		if n < 0 {
			return Invalid("the body is not a valid %s: a tag is malformed", form.name)
		}
		data = data[n:]
		if int(number) >= len(form.fields) || form.fields[number].name == "" {
			return Invalid("%s has an unknown field %d", form.name, number)
		}
		field := &form.fields[number]
		if kind != field.kind {
			return Invalid("field %s of %s has the wrong wire type", field.name, form.name)
		}
		if kind != protowire.BytesType {
			if n = protowire.ConsumeFieldValue(number, kind, data); n < 0 {
				return Invalid("field %s of %s is malformed", field.name, form.name)
			}
			data = data[n:]
			continue
		}
		value, n := protowire.ConsumeBytes(data)
		if n < 0 {
			return Invalid("field %s of %s is truncated", field.name, form.name)
		}
		data = data[n:]
		if field.form == nil {
			continue
		}
		if p := w.submessage(field.form, value, txns); p != nil {
			return p
		}
	}
	return nil
}

// submessage counts a message inside another one, and then checks it.
func (w *wireCheck) submessage(form *wireForm, data []byte, txns int) *trivetpb.Problem {
	switch form.limit {
	case asOperation:
		if w.ops++; w.ops > MaxBatchOps {
			return tooManyOps()
		}
	case asElement:
		if w.elements++; w.elements > MaxElements {
			return tooManyElements()
		}
	case asDepth:
		if txns++; txns > store.MaxTxnDepth {
			return Invalid("transactions may be nested at most %d deep", store.MaxTxnDepth)
		}
	}
	return w.message(form, data, txns)
}

func tooManyOps() *trivetpb.Problem {
	return TooLarge(MaxBatchOps, "the batch has more than %d operations", MaxBatchOps)
}

func tooManyElements() *trivetpb.Problem {
	return TooLarge(MaxElements, "the document has more than %d operations, comparisons, increments and guards together", MaxElements)
}
