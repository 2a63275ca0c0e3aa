package main

import (
	"context"
	"errors"
	"time"

	"trivet/client"
	"trivet/raftnode"
	"trivet/trivettest"
)

// useTestCluster does what the tests of services do.
func useTestCluster(ctx context.Context) {
	cluster := must(trivettest.Open(trivettest.Nodes(3), trivettest.InMemory(), trivettest.History(1000),
		trivettest.WithTiming(raftnode.TimingLAN)))
	c := cluster.Client()
	lost := cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer())
	say("an answer lost", must(c.Add(ctx, "visits", 1)))
	<-lost

	leader := cluster.Leader()
	cluster.Kill(leader)
	say("a leader lost", must(c.Add(ctx, "visits", 1)))
	cluster.Restart(leader)

	cluster.Fail(trivettest.AnyMember, trivettest.Respond(429), trivettest.Times(10_000), trivettest.To("POST /v1/batch"))
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := c.Get(short, "visits")
	say("overloaded", errors.Is(err, client.ErrOverloaded))
	cluster.Heal()

	other := must(client.Open(ctx, cluster.Config()))
	say("from another client", must(other.Get(ctx, "visits")).Value, len(cluster.Endpoints()))
	check(other.Close())
	check(cluster.Close())
}
