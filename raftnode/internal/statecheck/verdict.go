package statecheck

import "fmt"

// hashCount tallies the voters' hashes at one index.
type hashCount struct {
	voters    int
	members   map[uint64]int // number of voters, by hash
	responses int
	leads     bool   // set if this member is the leader
	leader    uint64 // the leader's hash, if known
	known     bool   // set if the leader's hash is known
}

type verdict int

const (
	isOpen verdict = iota
	isRight
	isWrong
)

// verdict judges the member whose hash is mine. If late is set, it decides without waiting for missing
// responses.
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
	return isRight, "no voter responded; will retry" // the next periodic comparison retries
}
