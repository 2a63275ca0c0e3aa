package dial

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeLookup returns a lookup that yields the given result after a delay.
func fakeLookup(delay time.Duration, err error, addrs ...string) lookupFunc {
	return func(ctx context.Context, _ string) ([]string, error) {
		select {
		case <-time.After(delay):
			return addrs, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

type fakeConn struct {
	net.Conn
	address string
}

func fakeDialer(t *testing.T, resolve lookupFunc) *Dialer {
	d := New(t.Context())
	d.resolve = resolve
	d.connect = func(ctx context.Context, _, address string) (net.Conn, error) {
		switch address {
		case "silent:1":
			<-ctx.Done()
			return nil, ctx.Err()
		case "closed:1":
			return nil, syscall.ECONNREFUSED
		}
		return fakeConn{address: address}, nil
	}
	return d
}

// attempt dials for two seconds, and returns the address that it reached or the error's text.
func attempt(d *Dialer) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	conn, err := d.DialContext(ctx, "tcp", "member.test:1")
	if err != nil {
		return err.Error()
	}
	return conn.(fakeConn).address
}

func TestDNSLookupContinuesAfterItsDialTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := fakeDialer(t, fakeLookup(3*time.Second, nil, "a"))
		require.Contains(t, attempt(d), "lookup member.test: no response from the name server")
		require.True(t, d.Resolving("member.test"))
		require.Equal(t, "a:1", attempt(d))
		require.Equal(t, "a:1", attempt(d), "the previous address bridges the next slow lookup")
	})
}

func TestCachedAddressesAreUsedOnlyIfTheNameServerFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := fakeDialer(t, fakeLookup(0, nil, "a"))
		require.Equal(t, "a:1", attempt(d))
		d.resolve = fakeLookup(0, nil, "b")
		require.Equal(t, "b:1", attempt(d))
		d.resolve = fakeLookup(0, &net.DNSError{Err: "server failure"})
		require.Equal(t, "b:1", attempt(d))
		d.resolve = fakeLookup(0, &net.DNSError{Err: "no such host", IsNotFound: true})
		require.Contains(t, attempt(d), "no such host")
	})
}

func TestDialFallsBackToTheNextResolvedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, "a:1", attempt(fakeDialer(t, fakeLookup(0, nil, "silent", "closed", "a"))))
		require.Contains(t, attempt(fakeDialer(t, fakeLookup(0, nil, "closed", "silent"))), "refused")
	})
}

func TestBackupNameServerIsUsedOnlyIfTheFirstIsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, servers := range map[string][2]lookupFunc{
			"quick":  {fakeLookup(time.Millisecond, nil, "quick"), fakeLookup(0, nil, "backup")},
			"backup": {fakeLookup(5*time.Second, nil, "slow"), fakeLookup(0, nil, "backup")},
			"slow":   {fakeLookup(5*time.Second, nil, "slow"), fakeLookup(0, &net.DNSError{IsNotFound: true})},
		} {
			addrs, err := hedge(t.Context(), "member.test", servers[0], servers[1])
			require.NoError(t, err)
			require.Equal(t, []string{want}, addrs)
		}
	})
}

func TestDialsRotateAmongAddressesOfThePreferredIPFamily(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := fakeDialer(t, fakeLookup(0, nil, "a", "::1", "b"))
		require.Equal(t, []string{"a:1", "b:1", "a:1"}, []string{attempt(d), attempt(d), attempt(d)})
	})
}
