package httpapi

import (
	"strings"

	"trivet/httpapi/internal/strictjson"
	"trivet/store"
	"trivet/trivetpb"
)

// poolsPrefix comes before a pool's name in a path.
const poolsPrefix = "/v1/pools/"

// store.CheckCommand checks what is in a command. The checks here are for names that are needed
// before there is a command, or that are never in one.

// poolName returns the name in the path. It refuses guards, because commands on pools take none.
func (c *call) poolName() (string, *trivetpb.Problem) {
	if p := c.refuseGuards(); p != nil {
		return "", p
	}
	name := c.pathVariable("{pool}")
	return name, checkPoolName(name)
}

// poolMember returns the pool in the path, and the id of its instance or follower.
func (c *call) poolMember(what string) (pool, id string, p *trivetpb.Problem) {
	if pool, p = c.poolName(); p != nil {
		return "", "", p
	}
	id = c.pathVariable("{id}")
	return pool, id, checkPoolMember(what, id)
}

// checkPoolMember checks the ID of an instance or a follower; what names its kind.
func checkPoolMember(what, id string) *trivetpb.Problem {
	return checkWord("the id of the "+what, id, store.MaxInstanceBytes, "._-:[]")
}

// checkPoolName checks the length and the characters of a pool's name.
func checkPoolName(name string) *trivetpb.Problem {
	return checkWord("the name of the pool", name, store.MaxPoolNameBytes, "._-")
}

// checkWord checks that a word has at most so many characters, has only letters, digits and the
// given signs, and does not begin with a dot.
func checkWord(what, word string, most int, signs string) *trivetpb.Problem {
	if len(word) < 1 || len(word) > most {
		return badRequest("%s has %d characters; it must have 1 to %d", what, len(word), most)
	}
	for i := range len(word) {
		if ch := word[i]; !isLetterOrDigit(ch) && strings.IndexByte(signs, ch) < 0 {
			return badRequest("%s %s may have letters, digits and %s only", what, strictjson.Shown(word), signs)
		}
	}
	if word[0] == '.' {
		return badRequest("%s %s begins with a dot", what, strictjson.Shown(word))
	}
	return nil
}

func isLetterOrDigit(ch byte) bool {
	return 'a' <= ch && ch <= 'z' || 'A' <= ch && ch <= 'Z' || '0' <= ch && ch <= '9'
}
