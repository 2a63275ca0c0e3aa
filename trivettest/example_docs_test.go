package trivettest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/trivettest"
)

// docs/go-testing.md quotes these tests. A test in package client checks that the two match.

// Orders is the service under test.
type Orders struct{ c *client.Client }

func NewOrders(c *client.Client) *Orders { return &Orders{c} }

// Place numbers the order.
func (o *Orders) Place(ctx context.Context, order string) error {
	n, err := o.c.Add(ctx, "orders/count", 1)
	if err == nil && n != 1 {
		err = errors.New(order + " was placed before")
	}
	return err
}

func TestOrders(t *testing.T) {
	cluster := trivettest.Start(t) // three members, within half a second
	orders := NewOrders(cluster.Client())
	ctx, order := t.Context(), "an apple"
	cluster.Kill(cluster.Leader())
	require.NoError(t, orders.Place(ctx, order))
}

func TestOrdersSurviveALostResponse(t *testing.T) {
	cluster := trivettest.Start(t)
	orders := NewOrders(cluster.Client())
	ctx, order := t.Context(), "an apple"
	lost := cluster.Fail(trivettest.AnyMember, trivettest.LoseAnswer())
	err := orders.Place(ctx, order) // must succeed and place exactly one order
	<-lost                          // the fault was injected
	require.NoError(t, err)
}

func TestKeyExpiresInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := trivettest.Start(t, trivettest.InMemory())
		c := cluster.Client()
		_, err := c.Put(t.Context(), "offer", []byte("1"), client.WithTTL(time.Minute))
		require.NoError(t, err)
		time.Sleep(time.Minute + 10*time.Second) // virtual time
		_, err = c.Get(t.Context(), "offer")
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}
