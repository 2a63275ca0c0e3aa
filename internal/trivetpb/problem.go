package trivetpb

import "fmt"

// Problemf returns a problem whose detail is formatted as by fmt.Sprintf.
func Problemf(code Code, format string, args ...any) *Problem {
	return &Problem{Code: code, Detail: fmt.Sprintf(format, args...)}
}
