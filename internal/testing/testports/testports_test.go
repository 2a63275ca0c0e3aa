package testports

import (
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReservedPortBlockCannotBeReservedAgain(t *testing.T) {
	_, err := reserveAt(Block(t))
	require.ErrorIs(t, err, syscall.EADDRINUSE)
}

func TestPortBlockWithAPortInUseCannotBeReserved(t *testing.T) {
	first, release, err := Reserve()
	require.NoError(t, err)
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", first+BlockSize-1))
	require.NoError(t, err)
	defer l.Close()
	release()
	_, err = reserveAt(first)
	require.ErrorIs(t, err, syscall.EADDRINUSE)
}
