package raftnode

import "trivet/store"

// HeavyUsers returns the token names whose commands occupy a large share of this member's write queue, if the
// queue is nearly full.
func (n *Node) HeavyUsers() []store.Usage { return n.proposer.HeavyUsers() }

// tokenName returns the name of an API token, or "" if there is no such token.
func (n *Node) tokenName(id uint64) string {
	if token := n.store.APITokens().Find(id); token != nil {
		return token.Name
	}
	return ""
}
