package jsondoc

import "bytes"

// PatchFault returns "" if a valid JSON text is an object. Any other merge patch would replace the whole
// document, so for those it returns an error message with the likely cause.
func PatchFault(patch []byte) string {
	const rule = "the patch must be a JSON object, "
	switch at(bytes.TrimLeft(patch, " \t\r\n"), 0) {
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
