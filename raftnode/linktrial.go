package raftnode

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"trivet/raftnode/internal/health"
	"trivet/raftnode/internal/peer"
	"trivet/trivetpb"
)

// runTrials makes the measurements with which a leader compares its links with the other voters'
// (health/trial.go), at most one per tick. It runs until the member stops.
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

// runTrial returns the time until enough voters had responded, or the trial's timeout.
func (n *Node) runTrial(clients *peer.Clients, trial health.Trial) time.Duration {
	padding := make([]byte, trial.Bytes)
	rand.Read(padding) // a tunnel may compress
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
			if send(nil, 2*trial.Timeout) { // the handshakes are not measured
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
