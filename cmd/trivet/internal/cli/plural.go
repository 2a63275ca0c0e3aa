package cli

import "fmt"

// Plural returns a count with its noun, such as "1 key" or "2 keys".
func Plural(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
