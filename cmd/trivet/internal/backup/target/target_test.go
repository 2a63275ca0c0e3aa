package target

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/internal/testing/testports"
)

// startVersitygw starts the S3 service whose program TRIVET_TEST_VERSITYGW names, with the bucket "test".
func startVersitygw(t *testing.T) (endpoint string) {
	program := os.Getenv("TRIVET_TEST_VERSITYGW")
	if program == "" {
		t.Skip("needs a versitygw, which `make s3-check` builds and names in TRIVET_TEST_VERSITYGW")
	}
	address := testports.Address(t)
	data := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(data, "test"), 0o700))
	cmd := exec.Command(program, "--port", address, "posix", data)
	cmd.Env = append(os.Environ(), "ROOT_ACCESS_KEY=id", "ROOT_SECRET_KEY=secret")
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	require.Eventually(t, func() bool {
		c, err := net.Dial("tcp", address)
		if err == nil {
			c.Close()
		}
		return err == nil
	}, 30*time.Second, 10*time.Millisecond)
	return "http://" + address
}

// everyTarget runs f with an empty target of each kind.
func everyTarget(t *testing.T, f func(t *testing.T, to Target)) {
	t.Run("directory", func(t *testing.T) {
		to, err := Open(filepath.Join(t.TempDir(), "a", "b"), Options{})
		require.NoError(t, err)
		f(t, to)
	})
	t.Run("mock of S3", func(t *testing.T) {
		_, to := newMock(t)
		f(t, to)
	})
	t.Run("versitygw", func(t *testing.T) {
		to, err := Open("s3://test/some/prefix/", Options{Endpoint: startVersitygw(t)})
		require.NoError(t, err)
		f(t, to)
	})
}

func create(to Target, name string, content []byte) error {
	return to.Create(context.Background(), name, bytes.NewReader(content), int64(len(content)))
}

func read(t *testing.T, to Target, name string) []byte {
	t.Helper()
	r, err := to.Open(t.Context(), name)
	require.NoError(t, err)
	b, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	return b
}

func namesOf(t *testing.T, to Target, prefix, after string) []string {
	t.Helper()
	objects, err := to.List(t.Context(), prefix, after)
	require.NoError(t, err)
	var names []string
	for _, o := range objects {
		require.EqualValues(t, len(read(t, to, o.Name)), o.Size)
		names = append(names, o.Name)
	}
	return names
}

func TestEveryTargetCreatesListsAndRemovesObjects(t *testing.T) {
	everyTarget(t, func(t *testing.T, to Target) {
		require.Empty(t, namesOf(t, to, "", ""))
		dirs, err := to.Dirs(t.Context())
		require.NoError(t, err)
		require.Empty(t, dirs)
		for _, name := range []string{"c/log/2", "c/log/1", "c/full/1.x", "c-2/log/1", "c/log/10"} {
			require.NoError(t, create(to, name, []byte(name)))
		}
		require.ErrorIs(t, create(to, "c/log/1", []byte("other")), ErrExists)
		require.Equal(t, "c/log/1", string(read(t, to, "c/log/1")))
		require.Equal(t, []string{"c-2/log/1", "c/full/1.x", "c/log/1", "c/log/10", "c/log/2"}, namesOf(t, to, "", ""))
		require.Equal(t, []string{"c/log/10", "c/log/2"}, namesOf(t, to, "c/log/", "c/log/1"))
		dirs, err = to.Dirs(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"c", "c-2"}, dirs)

		require.NoError(t, to.Remove(t.Context(), "c/log/1"))
		require.NoError(t, to.Remove(t.Context(), "c/log/1"))
		_, err = to.Open(t.Context(), "c/log/1")
		require.ErrorIs(t, err, ErrMissing)
		require.ErrorContains(t, err, to.String()+"/c/log/1")
		require.NoError(t, create(to, "c/log/1", nil))
		require.Empty(t, read(t, to, "c/log/1"))
	})
}

// Exactly one of several concurrent multipart uploads to the same name succeeds.
func TestOnlyOneConcurrentUploadOfALargeObjectSucceeds(t *testing.T) {
	everyTarget(t, func(t *testing.T, to Target) {
		contents := make([][]byte, 2)
		var writers sync.WaitGroup
		var mu sync.Mutex
		succeeded := -1
		for i := range contents {
			contents[i] = make([]byte, int(4*partBytes)+i+1)
			_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(contents[i])
			writers.Go(func() {
				err := create(to, "large", contents[i])
				mu.Lock()
				defer mu.Unlock()
				switch {
				case err == nil && succeeded == -1:
					succeeded = i
				case !errors.Is(err, ErrExists):
					t.Error("written twice, or:", err)
				}
			})
		}
		writers.Wait()
		require.NotEqual(t, -1, succeeded)
		require.ErrorIs(t, create(to, "large", contents[0]), ErrExists)
		require.True(t, bytes.Equal(contents[succeeded], read(t, to, "large")))
	})
}

// breaking is a reader that fails after some bytes.
type breaking struct{ after int64 }

func (b breaking) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) > b.after {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

// An interrupted write leaves nothing behind.
func TestInterruptedWritesLeaveNoObject(t *testing.T) {
	everyTarget(t, func(t *testing.T, to Target) {
		for _, size := range []int64{1 << 20, 5 * partBytes} {
			require.Error(t, to.Create(t.Context(), "part", breaking{size / 2}, size))
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			require.Error(t, to.Create(ended, "part", breaking{size}, size))
		}
		require.Empty(t, namesOf(t, to, "", ""))
		if f, ok := to.(*directory); ok {
			require.NoError(t, filepath.WalkDir(f.root, func(path string, d fs.DirEntry, err error) error {
				require.True(t, err != nil || d.IsDir(), path)
				return nil
			}))
		}
	})
}

// Temporary files left by a crash are removed after a day.
func TestStaleTemporaryFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	old, young := filepath.Join(dir, ".1.part"), filepath.Join(dir, ".2.part")
	for _, name := range []string{old, young} {
		require.NoError(t, os.WriteFile(name, nil, 0o600))
	}
	require.NoError(t, os.Chtimes(old, time.Time{}, time.Now().Add(-25*time.Hour)))
	to, err := Open(dir, Options{})
	require.NoError(t, err)
	require.NoError(t, create(to, "a/b", nil))
	require.NoFileExists(t, old)
	require.FileExists(t, young)
	require.Equal(t, []string{"a/b"}, namesOf(t, to, "", ""))
}

func TestOpenParsesAndValidatesTargetNames(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for name, want := range map[string]string{
		"/backups/": "/backups", "file:///backups": "/backups", "s3://b": "s3://b", "s3://b/": "s3://b", "s3://b/c/d/": "s3://b/c/d",
	} {
		to, err := Open(name, Options{Endpoint: "http://127.0.0.1:1"})
		require.NoError(t, err)
		require.Equal(t, want, to.String())
	}
	for name, want := range map[string]string{"": "is missing", "s3://": "needs a bucket", "http://b/c": "must be a directory"} {
		_, err := Open(name, Options{})
		require.ErrorContains(t, err, want, name)
	}
	_, err := Open("s3://b", Options{Endpoint: "s3.example.com"})
	require.ErrorContains(t, err, "is not a URL")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))
	_, err = Open("s3://b", Options{})
	require.ErrorContains(t, err, "no S3 credentials")
}
