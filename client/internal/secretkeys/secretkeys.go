package secretkeys

import (
	"context"
	"regexp"
	"strconv"
	"strings"
)

type prefixKey struct{}

// Below returns a context for calls whose keys are secret, except for the given prefix.
func Below(ctx context.Context, prefix string) context.Context {
	return context.WithValue(ctx, prefixKey{}, prefix)
}

// Prefix returns the prefix that was given to [Below], if any.
func Prefix(ctx context.Context) (prefix string, ok bool) {
	prefix, ok = ctx.Value(prefixKey{}).(string)
	return prefix, ok
}

// The client and the members quote every key that they name. The closing quote is missing if a proxy's response was
// truncated.
var quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?`)

// Conceal replaces each quoted string in text that reveals more than the prefix.
func Conceal(text, prefix string) string {
	return quoted.ReplaceAllStringFunc(text, func(s string) string {
		if strings.HasPrefix(prefix, strings.Trim(s, `"`)) {
			return s
		}
		return strconv.Quote(prefix + "…")
	})
}
