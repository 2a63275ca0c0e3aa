package store

import (
	"strings"

	"trivet/internal/jsondoc"
	"trivet/internal/trivetpb"
	"trivet/store/internal/cast"
)

// beginPatch spares the next write, which must be that of a patch, the indexes that the patch cannot affect. endPatch
// must follow it.
func (room *indexRoom) beginPatch(op *trivetpb.PatchOp, merge *jsondoc.Document) {
	room.unaffected = room.unaffectedBy(op, merge)
}

func (room *indexRoom) endPatch() { room.unaffected = 0 }

// unaffectedBy returns the indexes of the key whose values a patch cannot change, because it names none of the
// top-level members that contain their fields. merge is the parsed merge patch, if there is one.
func (room *indexRoom) unaffectedBy(op *trivetpb.PatchOp, merge *jsondoc.Document) (unaffected indexSet) {
	if len(op.Merge) > 0 && merge.Get(nil)[0] != '{' { // a merge patch that is not an object replaces the whole document
		return 0
	}
	for i, x := range room.all {
		skip := x.covers(cast.String(op.Key))
		for j := 0; skip && j < len(x.fields); j++ {
			skip = len(op.Merge) == 0 || merge.Get(x.fields[j][:1]) == nil
			for _, inc := range op.Add {
				skip = skip && topMember(inc.Field) != topMember(x.spec.Fields[j].Field)
			}
		}
		unaffected |= indexSet(cast.Bit(skip)) << i
	}
	return unaffected
}

// topMember returns the first name in a pointer that checkMember accepts, still escaped. A name has only one
// escaped form, so the results can be compared directly.
func topMember(field string) string {
	name, _, _ := strings.Cut(field[1:], "/")
	return name
}
