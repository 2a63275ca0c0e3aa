package client

import (
	"context"
	"sync"
)

// groupHolders keeps a worker from running two handlers of one group at once. The cluster also enforces this,
// except after the running job was deleted or has expired. The zero value is ready to use.
type groupHolders struct {
	mu   sync.Mutex
	jobs map[string]*Job
}

// tryAcquire makes job the holder of the group and returns nil. If another job holds the group and has not
// ended, it returns that job instead.
func (g *groupHolders) tryAcquire(group string, job *Job) (holder *Job) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if holder := g.jobs[group]; holder != nil && holder.over.Err() == nil {
		return holder
	}
	if g.jobs == nil {
		g.jobs = map[string]*Job{}
	}
	g.jobs[group] = job
	return nil
}

// acquire makes job the holder of a group, unless ctx ends or the job is lost first.
func (g *groupHolders) acquire(ctx context.Context, group string, job *Job) {
	for {
		holder := g.tryAcquire(group, job)
		if holder == nil {
			return
		}
		select {
		case <-holder.over.Done():
		case <-job.lost.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

func (g *groupHolders) release(group string, job *Job) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.jobs[group] == job {
		delete(g.jobs, group)
	}
}
