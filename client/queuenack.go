package client

import (
	"context"
	"time"

	"trivet/internal/trivetpb"
)

type (
	// NackOption is an option for Queue.Nack: a ReleaseOption, WithGuard, WithOwnership or WithIdempotencyKey.
	NackOption interface{ toNack(*params) }
	// ReleaseOption describes an attempt that did not finish its job: WithError, WithRefund or AsDeadLetter.
	// Job.ReleaseAfter and Queue.Nack accept it.
	ReleaseOption struct{ set func(*nack) }
)

func (o ReleaseOption) toNack(p *params)     { o.set(&p.nack) }
func (o GuardOption) toNack(p *params)       { o.toWrite(p) }
func (o IdempotencyOption) toNack(p *params) { o.set(p) }

// WithError records why the attempt failed. The job keeps the first 1,024 bytes.
func WithError(reason string) ReleaseOption {
	return ReleaseOption{func(n *nack) { n.reason = reason }}
}

// WithRefund excludes the attempt from the job's attempt count.
func WithRefund() ReleaseOption { return ReleaseOption{func(n *nack) { n.refund = true }} }

// AsDeadLetter makes the job a dead letter. It cannot be combined with a delay or WithRefund.
func AsDeadLetter() ReleaseOption { return ReleaseOption{func(n *nack) { n.dead = true }} }

const maxJobErrorBytes = 1024

// nack describes an attempt that did not finish its job.
type nack struct {
	delay        time.Duration
	reason       string
	dead, refund bool
}

func (n nack) check(op string) *Error {
	if n.dead && (n.refund || n.delay > 0) {
		return refusal(op, trivetpb.Code_BAD_REQUEST, "a dead letter cannot have a delay or a refund")
	}
	return nil
}

// Nack is like [Queue.Ack], but returns the job to the queue after a [Delay], which may be 0.
func (q *Queue) Nack(ctx context.Context, id, receipt string, delay time.Duration, opts ...NackOption) error {
	p := paramsOf(opts, NackOption.toNack)
	n := p.nack
	n.delay = delay
	if e := n.check("nack " + q.jobName(id)); e != nil {
		return e
	}
	return q.nack(ctx, id, receipt, n, p)
}

func (q *Queue) nack(ctx context.Context, id, receipt string, n nack, p *params) error {
	op := q.jobOp(trivetpb.JobOp_NACK, id, receipt)
	if m := op.message.GetJob(); m != nil {
		m.DelayMs, m.Dead, m.Refund = delayMS(n.delay), n.dead, n.refund
		m.Error = []byte(n.reason[:min(len(n.reason), maxJobErrorBytes)])
	}
	_, err := q.c.write(ctx, jobCall, "nack "+q.jobName(id), op, p)
	return err
}
