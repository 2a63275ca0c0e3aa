package jsondoc

import "bytes"

// ValidJSON describes the texts that Valid accepts, for error messages.
const ValidJSON = "valid JSON (UTF-8, no duplicate names, at most 32 levels deep)"

// IsObject reports whether a valid JSON text is an object.
func IsObject(text []byte) bool { return firstByte(text) == '{' }

func firstByte(text []byte) byte { return at(bytes.TrimLeft(text, whitespace), 0) }

const whitespace = " \t\r\n"

// TargetFault returns "" if a valid JSON text is an object or null. A merge patch would discard any other value, so for
// those it returns an error message.
func TargetFault(value []byte) string {
	const rule = "the key's value is not a JSON object, so a patch would replace it"
	switch firstByte(value) {
	case '{', 'n':
		return ""
	case '"':
		return rule + ": it is a string, which may be a document that was encoded twice"
	}
	return rule
}

// BulkPatchFault returns an error message unless a text is a merge patch with at least one member.
func BulkPatchFault(patch []byte) string {
	switch {
	case len(patch) > 0 && !Valid(patch):
		return "the merge patch is not " + ValidJSON
	case len(bytes.Trim(patch, whitespace+"{}")) == 0:
		return "the patch is empty, so it would rewrite the documents without changing them"
	}
	return PatchFault(patch)
}

// PatchFault returns "" if a valid JSON text is an object. Any other merge patch would replace the whole
// document, so for those it returns an error message with the likely cause.
func PatchFault(patch []byte) string {
	const rule = "the patch must be a JSON object, "
	switch firstByte(patch) {
	case '{':
		return ""
	case '[':
		return rule + `not an array: JSON Patch (RFC 6902) is not supported; send the new fields, as in {"name":"Ann"}`
	case '"':
		return rule + "not a string: it may have been encoded twice"
	case 'n':
		return rule + "not null: it may come from a nil map or an unset variable"
	}
	return rule + "not a number or boolean: to replace the whole value, use a put"
}
