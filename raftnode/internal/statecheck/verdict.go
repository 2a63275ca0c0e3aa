package statecheck

import "fmt"

// hashCount is what the voters said of one index.
type hashCount struct {
	voters    int
	members   map[uint64]int // how many voters have which hash
	responses int
	leads     bool   // this member leads
	leader    uint64 // the leader's hash; see known
	known     bool   // the leader's
}

type verdict int

const (
	isOpen verdict = iota
	isRight
	isWrong
)

// verdict says of the member with the hash mine whether it is wrong. late is set
// if those that have not answered are done without.
func (c *hashCount) verdict(mine uint64, late bool) (verdict, string) {
	for hash, members := range c.members {
		if members <= c.voters/2 {
			continue
		}
		if hash == mine {
			return isRight, fmt.Sprintf("%d of %d voters have the same hash", members, c.voters)
		}
		return isWrong, fmt.Sprintf("%d of %d voters have %s", members, c.voters, hexHash(hash))
	}
	switch {
	case c.responses < c.voters && !late:
		return isOpen, ""
	case c.leads:
		return isRight, "no quorum agrees on a hash, and this member is the leader"
	case !c.known && !late:
		return isOpen, ""
	case c.known && c.leader == mine:
		return isRight, "no quorum agrees on a hash, and the leader has the same hash"
	case c.known:
		return isWrong, fmt.Sprintf("no quorum agrees on a hash, and the leader has %s", hexHash(c.leader))
	}
	return isRight, "no voter responded; will retry" // the next comparison
}
