package availability

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"trivet/jepsen-lite/cluster"
	"trivet/jepsen-lite/service"
)

const (
	// failoverRepeats allows for the random election timeouts.
	failoverRepeats = 5
	// failoverWindow is how long writes are observed after the fault. It covers a second election in etcd.
	failoverWindow = 5 * time.Second
)

// product starts the members of a trial with default settings. It returns its Go client, and a function that
// waits for a leader.
type product func(*trial, context.Context) (service.Store, leaderFinder, error)

type leaderFinder func(context.Context) (*cluster.Member, error)

// failovers alternates between the products, so that a change in the machine's load affects both.
func failovers() (list []measurement) {
	add := func(name string, start product, inject fault) {
		list = append(list, measurement{name, []string{"Failover", "Longest gap in writes"}, func(ctx context.Context, t *trial) (row, error) {
			return t.measureFailover(ctx, start, inject)
		}})
	}
	for range failoverRepeats {
		add("failover:trivet:kill", (*trial).startTrivet, kill)
		add("failover:etcd:kill", (*trial).startEtcd, kill)
		add("failover:trivet:pause", (*trial).startTrivet, pause)
		add("failover:etcd:pause", (*trial).startEtcd, pause)
	}
	return list
}

// measureFailover measures how long writes stop when the leader of three members on loopback fails.
func (t *trial) measureFailover(ctx context.Context, start product, inject fault) (r row, err error) {
	if t.cluster, err = cluster.New(cluster.Config{Binary: t.Binary, Dir: t.dir, Nodes: 3}); err != nil {
		return r, err
	}
	t.atEnd(func() error { t.cluster.Close(); return t.cluster.RemoveData() })
	store, findLeader, err := start(t, ctx)
	if err != nil {
		return r, err
	}
	if _, err := findLeader(ctx); err != nil {
		return r, err
	}

	var history service.History
	var writers sync.WaitGroup
	defer writers.Wait()
	writing, stop := context.WithCancel(ctx)
	defer stop()
	writers.Go(func() {
		// The deadlines differ, so that the writers do not all retry at the same moment.
		history = service.Probe(writing, store, 150*time.Millisecond, 200*time.Millisecond, 250*time.Millisecond, 300*time.Millisecond)
	})
	if err := t.settle(ctx, 2*time.Second); err != nil {
		return r, err
	}
	leader, err := findLeader(ctx)
	if err != nil {
		return r, err
	}
	began := time.Now()
	if err := errors.Join(inject(ctx, t, leader.ID), sleep(ctx, failoverWindow)); err != nil {
		return r, err
	}
	ended := time.Now()
	stop()
	writers.Wait()

	if last := history.Between(ended.Add(-time.Second), ended); last.Succeeded == 0 {
		r.findings = append(r.findings, fmt.Sprintf("writes had not resumed after %v: %v", failoverWindow, last.LastError))
	}
	gap := history.LongestWriteGap(began, ended)
	r.cells, r.figures = fmt.Sprintf(" %d ms |", gap.Milliseconds()), map[string]float64{gapFigure: gap.Seconds()}
	return r, t.crashes()
}

func (t *trial) startTrivet(ctx context.Context) (service.Store, leaderFinder, error) {
	if err := t.cluster.StartAll(ctx); err != nil {
		return nil, nil, err
	}
	err := t.connect(ctx)
	return service.GoClient{Client: t.admin}, t.cluster.AwaitLeader, err
}

func (t *trial) startEtcd(ctx context.Context) (service.Store, leaderFinder, error) {
	var peers []string
	for _, m := range t.cluster.Members() {
		peers = append(peers, m.ID+"=http://"+m.Peer)
	}
	for _, m := range t.cluster.Members() {
		m.Command = func() *exec.Cmd {
			return exec.Command("etcd", "--name", m.ID, "--data-dir", m.Data, "--initial-cluster", strings.Join(peers, ","),
				"--listen-client-urls", "http://"+m.API, "--advertise-client-urls", "http://"+m.API,
				"--listen-peer-urls", "http://"+m.Peer, "--initial-advertise-peer-urls", "http://"+m.Peer)
		}
	}
	if err := t.cluster.StartAll(ctx); err != nil {
		return nil, nil, err
	}
	c, err := clientv3.New(clientv3.Config{Endpoints: t.cluster.URLs(), Logger: zap.NewNop()})
	if err != nil {
		return nil, nil, err
	}
	t.atEnd(c.Close)
	return etcdStore{c}, func(ctx context.Context) (*cluster.Member, error) {
		for {
			for _, m := range t.cluster.Members() {
				if status, err := c.Status(ctx, m.URL()); err == nil && status.Leader == status.Header.MemberId {
					return m, nil
				}
			}
			if err := sleep(ctx, 50*time.Millisecond); err != nil {
				return nil, fmt.Errorf("waiting for etcd to elect a leader: %w", err)
			}
		}
	}, nil
}
