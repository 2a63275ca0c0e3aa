package raftnode

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/health"
	"trivet/raftnode/internal/peer"
)

// runTrials runs the link trials that package health requests, at most one per tick, until the member stops. A
// trial times a padded request to the other voters, so that a leader can compare its network links with theirs
// (health/trial.go).
func (n *Node) runTrials(ticked <-chan struct{}) {
	// Trials have their own connections, so that no probe or request waits behind their padding.
	clients := peer.NewClients(n.port)
	for {
		select {
		case <-ticked:
		case <-n.ctx.Done():
			return
		}
		if trial, due := n.health.NextTrial(); due {
			n.health.Tried(trial, n.runTrial(clients, trial))
		}
	}
}

// runTrial sends a trial's padded request to the voters. It returns the time until trial.Responses of them had
// responded, or trial.Timeout if too few did.
func (n *Node) runTrial(clients *peer.Clients, trial health.Trial) time.Duration {
	padding := make([]byte, trial.Bytes)
	rand.Read(padding) // random, because a tunnel may compress the traffic
	voters := slices.DeleteFunc(n.otherVoters(), func(id string) bool { return id == trial.Except })
	results := make(chan time.Duration, len(voters))
	for _, id := range voters {
		send := func(padding []byte, timeout time.Duration) bool {
			ctx, cancel := context.WithTimeout(n.ctx, timeout)
			defer cancel()
			_, err := clients.Call(ctx, id, &trivetpb.PeerRequest{Request: &trivetpb.PeerRequest_Health{Health: &trivetpb.HealthRequest{Padding: padding}}})
			return err == nil
		}
		if !n.spawn(func() {
			took := trial.Timeout
			if send(nil, 2*trial.Timeout) { // connect first, so that the handshake is not measured
				if began := time.Now(); send(padding, trial.Timeout) {
					took = time.Since(began)
				}
			}
			results <- took
		}) {
			return trial.Timeout
		}
	}
	responses, slowest := 0, time.Duration(0)
	for range voters {
		if took := <-results; took < trial.Timeout {
			if responses, slowest = responses+1, max(slowest, took); responses == trial.Responses {
				return slowest
			}
		}
	}
	return trial.Timeout
}
