package request

import (
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/internal/trivetpb"
	"trivet/store"
)

// CheckPoolMember validates the ID of a pool's instance or follower. The argument what names which of the two
// it is, for error messages.
func CheckPoolMember(what, id string) *trivetpb.Problem {
	return checkWord("the id of the "+what, id, store.MaxInstanceBytes, "._-:[]")
}

// CheckPoolName checks the length and the characters of a pool's name.
func CheckPoolName(name string) *trivetpb.Problem {
	return checkWord("the name of the pool", name, store.MaxPoolNameBytes, "._-")
}

// checkWord checks that word is not empty or too long, consists of letters, digits and the characters in signs,
// and does not begin with a dot.
func checkWord(what, word string, most int, signs string) *trivetpb.Problem {
	if len(word) < 1 || len(word) > most {
		return Invalid("%s has %d characters; it must have 1 to %d", what, len(word), most)
	}
	for i := range len(word) {
		if ch := word[i]; !isLetterOrDigit(ch) && strings.IndexByte(signs, ch) < 0 {
			return Invalid("%s %s may have letters, digits and %s only", what, strictjson.Shown(word), signs)
		}
	}
	if word[0] == '.' {
		return Invalid("%s %s begins with a dot", what, strictjson.Shown(word))
	}
	return nil
}

func isLetterOrDigit(ch byte) bool {
	return 'a' <= ch && ch <= 'z' || 'A' <= ch && ch <= 'Z' || '0' <= ch && ch <= '9'
}
