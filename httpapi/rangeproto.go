package httpapi

import "net/http"

// partHeader limits each range of a batch to so many bytes of keys and values. A result that ends
// there has More set, and the caller asks for the rest. It is a header so that an older server
// ignores it, and returns the whole range. It only applies to answers in protobuf, and to ranges in the
// order of their keys at the present revision: a caller could not ask for the rest of others.
const partHeader = "Trivet-Part-Bytes"

// partBytes returns the value of that header, at most pageBytes; 0 if it is not given.
func partBytes(h http.Header) int {
	n, ok := parseDigits(h.Get(partHeader))
	if !ok {
		return 0
	}
	return int(min(n, pageBytes))
}

// resultsField is the field number of the results in a BatchResponse.
const resultsField = 2
