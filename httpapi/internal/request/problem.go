package request

import (
	"fmt"

	"trivet/internal/trivetpb"
)

// Invalid returns a problem that says in one sentence what is wrong with the request.
func Invalid(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_BAD_REQUEST, Detail: fmt.Sprintf(format, args...)}
}

// TooLarge returns the problem of a request that exceeds a limit.
func TooLarge(limit int, format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_TOO_LARGE, Detail: fmt.Sprintf(format, args...), Limit: uint64(limit)}
}

// UnsupportedMediaType returns the problem of a body whose type or encoding is not supported.
func UnsupportedMediaType(format string, args ...any) *trivetpb.Problem {
	return &trivetpb.Problem{Code: trivetpb.Code_UNSUPPORTED_MEDIA_TYPE, Detail: fmt.Sprintf(format, args...)}
}

// CheckKey checks the length of a key.
func CheckKey(key string) *trivetpb.Problem {
	switch {
	case key == "":
		return &trivetpb.Problem{Code: trivetpb.Code_BAD_KEY, Detail: "the key is empty"}
	case len(key) > maxKeyBytes:
		return &trivetpb.Problem{Code: trivetpb.Code_BAD_KEY,
			Detail: fmt.Sprintf("the key has %d bytes; the maximum is %d", len(key), maxKeyBytes)}
	}
	return nil
}
