package check

import (
	"maps"

	"trivet/jepsen-lite/history"
)

// Accounts is a read of all accounts, from the keys or from their index: the e-mail address by key.
type Accounts struct {
	Revision uint64            `json:"revision"`
	Emails   map[string]string `json:"emails"`
}

// Unique checks a unique index: no read shows an address twice, and reads of the keys and of the index
// agree at each revision.
func Unique(calls []history.Call) *Result {
	r := NewResult("unique: one account per address")
	byRevision := map[uint64]history.Call{}
	reads, compared := 0, 0
	for _, c := range calls {
		out, ok := c.Out.(Accounts)
		if !ok {
			continue
		}
		reads++
		owners := map[string]string{}
		for key, email := range out.Emails {
			if other, taken := owners[email]; taken {
				r.violated("%s at %s on %s: %s and %s both have %s", c.F, at(c.Invoked), c.Node, key, other, email)
			}
			owners[email] = key
		}
		if other, ok := byRevision[out.Revision]; ok {
			compared++
			if emails := other.Out.(Accounts).Emails; !maps.Equal(emails, out.Emails) {
				r.violated("at revision %d, %s on %s returned %v, but %s on %s returned %v", out.Revision, c.F, c.Node, out.Emails, other.F, other.Node, emails)
			}
		}
		byRevision[out.Revision] = c
	}
	r.figure("reads", reads)
	r.figure("compared", compared)
	return r
}
