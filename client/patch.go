package client

import (
	"context"
	"encoding/json"
	"unicode/utf8"

	"trivet/internal/trivetpb"
)

type (
	// PatchOption is an option for Patch: AddField, IfRevision, IfExists, WithGuard, WithOwnership
	// or WithIdempotencyKey.
	PatchOption interface{ toPatch(*params) }
	// FieldOption is accepted by Patch and OpPatch.
	FieldOption struct{ set func(*params) }
)

func (o FieldOption) toPatch(p *params)       { o.set(p) }
func (o ConditionOption) toPatch(p *params)   { o.set(p) }
func (o GuardOption) toPatch(p *params)       { o.toWrite(p) }
func (o IdempotencyOption) toPatch(p *params) { o.set(p) }

// AddField adds delta to an integer field after the merge patch is applied. The field is a JSON Pointer through
// objects, such as "/stock". A missing or null field counts as 0. A patch may add to at most 16 different
// fields.
//
// The patch fails with [ErrNotANumber] if the field is not an integer or its parent is missing, with
// [ErrOverflow] if the sum does not fit in an int64, and with [ErrOutOfBounds] if it passes a bound.
func AddField(field string, delta int64, bounds ...BoundOption) FieldOption {
	b := paramsOf(bounds, BoundOption.toIncrement)
	add := &trivetpb.Increment{Field: field, Delta: delta, Min: b.min, Max: b.max}
	return FieldOption{func(p *params) { p.increments = append(p.increments, add) }}
}

// PatchResult is the result of a patch.
type PatchResult struct {
	// Revision and Version are the key's new ModRevision and Version.
	Revision, Version uint64
	// Sums holds the new value of the field of each AddField, in order.
	Sums []int64
	// Replayed has the same meaning as in PutResult.
	Replayed bool
}

// Patch atomically changes part of a JSON document. The patch is a JSON merge patch (RFC 7396): its
// members replace those of the document, objects are merged recursively, and null deletes a member.
// It must be an object, or nil if [AddField] is given. Other members and the key's lease are preserved.
//
// Patch returns [ErrNotFound] if the key does not exist and [ErrDocument] if its value is not a JSON
// object or null. Otherwise it fails like [Client.Put].
func (c *Client) Patch(ctx context.Context, key string, patch []byte, opts ...PatchOption) (PatchResult, error) {
	p := paramsOf(opts, PatchOption.toPatch)
	op := "patch " + quoteShort(key)
	if p.condition.kind == ifAbsent {
		return PatchResult{}, refusal(op, trivetpb.Code_BAD_REQUEST, "IfRevision(0) is invalid for a patch")
	}
	res, err := c.write(ctx, patchCall, op, patchOp(key, patch, p), p)
	if err != nil {
		return PatchResult{}, err
	}
	return *patchResultOf(res, res.Revision), nil
}

// OpPatch is [Client.Patch] in a transaction, which fails as a whole with the same errors. The caller
// must not modify patch until the transaction is committed.
func OpPatch(key string, patch []byte, fields ...FieldOption) Op {
	return patchOp(key, patch, paramsOf(fields, FieldOption.toPatch))
}

func patchOp(key string, patch []byte, p *params) Op {
	if len(patch) > 0 && !json.Valid(patch) {
		return Op{invalid: refusal("patch "+quoteShort(key), trivetpb.Code_BAD_REQUEST, "the patch is not valid JSON: %v", json.Unmarshal(patch, new(json.RawMessage)))}
	}
	for _, add := range p.increments {
		if e := checkField("patch "+quoteShort(key), add.Field); e != nil {
			return Op{invalid: e}
		}
	}
	return validPatchOp(key, patch, p)
}

func validPatchOp(key string, patch []byte, p *params) Op {
	m := &trivetpb.PatchOp{Key: []byte(key), Merge: patch, Add: p.increments, Precondition: p.condition.proto()}
	return Op{kind: opPatch, key: key, params: &noParams, message: &trivetpb.Op{Op: &trivetpb.Op_Patch{Patch: m}}}
}

func checkField(op, field string) *Error {
	if field != "" && field[0] != '/' || !utf8.ValidString(field) {
		return refusal(op, trivetpb.Code_BAD_REQUEST, `field %s is not a JSON Pointer such as "/price"`, quoteShort(field))
	}
	return nil
}

func patchResultOf(res *trivetpb.Result, revision uint64) *PatchResult {
	p := res.GetPatch()
	return &PatchResult{Revision: revision, Version: p.GetVersion(), Sums: p.GetSums(), Replayed: res.Replayed}
}

// Patch is [Client.Patch] with a merge patch that is encoded by encoding/json. A nil value deletes a
// member. The patch may be nil if [AddField] is given.
func (v View[T]) Patch(ctx context.Context, key string, patch map[string]any, opts ...PatchOption) (PatchResult, error) {
	text, e := v.encodePatch(key, patch)
	if e != nil {
		return PatchResult{}, e
	}
	return v.c.Patch(ctx, v.prefix+key, text, opts...)
}

// OpPatch is [View.Patch] in a transaction.
func (v View[T]) OpPatch(key string, patch map[string]any, fields ...FieldOption) Op {
	text, e := v.encodePatch(key, patch)
	if e != nil {
		return Op{invalid: e}
	}
	return OpPatch(v.prefix+key, text, fields...)
}

func (v View[T]) encodePatch(key string, patch map[string]any) ([]byte, *Error) {
	if patch == nil {
		return nil, nil // no patch; marshaling would yield the JSON value null
	}
	text, err := marshalDocument(&patch)
	if err != nil {
		return nil, refusal("patch "+quoteShort(v.prefix+key), trivetpb.Code_BAD_REQUEST, "cannot encode the patch: %v", err)
	}
	return text, nil
}
