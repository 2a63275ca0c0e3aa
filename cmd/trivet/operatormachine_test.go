package main

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/store"
)

// These parts of TestOperatorActions change the members' flags, disks and clocks.

func (o *operator) run(program string, args ...string) {
	o.t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(o.t, err, "%s", out)
}

// emptyData keeps the directory itself, which may be a mount point.
func (o *operator) emptyData(i int) {
	names, _ := filepath.Glob(filepath.Join(o.data(i), "*"))
	for _, name := range names {
		require.NoError(o.t, os.RemoveAll(name))
	}
}

// restart restarts a member with a program, or the usual one if that is empty.
func (o *operator) restart(i int, program string) {
	o.stop(i)
	o.program = program
	o.start(i)
	o.program = ""
	o.await(i)
}

// reconfigure sets a flag on all members, including those of later clusters.
func (o *operator) reconfigure(flag, value string) {
	o.t.Logf("    %s %s", flag, value)
	if i := slices.Index(o.args, flag); i >= 0 {
		o.args = slices.Delete(o.args, i, i+2)
	}
	o.args = append(o.args, flag, value)
	for i := range o.nodes {
		o.restart(i, "")
	}
}

// holdLevel sets the hold that an operator leaves behind after an upgrade.
func (o *operator) holdLevel() {
	o.reconfigure("--hold-level", fmt.Sprint(store.MinLevel-o.rnd.IntN(2)))
}

// shrinkDisks moves each member to a file system that is small enough to determine the automatic quota.
func (o *operator) shrinkDisks() {
	mount := func(dir string) error {
		err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=0700,size=288m", "trivet-test", dir).Run()
		if err == nil {
			o.t.Cleanup(func() { o.run("umount", "-l", dir) })
		}
		return err
	}
	if o.smallDisks {
		return
	}
	if err := mount(o.t.TempDir()); err != nil {
		o.t.Logf("LEFT OUT: small disks need root on Linux (mount: %v); a fixed quota is filled instead", err)
		return
	}
	for i := range o.nodes {
		o.stop(i)
		old := o.t.TempDir()
		o.run("cp", "-R", o.data(i)+"/.", old)
		require.NoError(o.t, mount(o.data(i)))
		o.run("cp", "-R", old+"/.", o.data(i))
		o.start(i)
		o.await(i)
	}
	o.smallDisks = true
}

// withWrongClock returns a copy of this program whose wall clock is off by offset, or false on unsupported platforms.
//
// Go ignores libfaketime, and an overlay for package time would rebuild everything. So this edits the constant with which
// time.Now converts Unix time to seconds since 1885.
func (o *operator) withWrongClock(offset time.Duration) (program string, ok bool) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		o.t.Log("LEFT OUT: wrong clocks need linux/amd64")
		return "", false
	}
	image, err := os.ReadFile("/proc/self/exe")
	require.NoError(o.t, err)
	file, err := elf.NewFile(bytes.NewReader(image))
	require.NoError(o.t, err)
	require.Equal(o.t, elf.ET_EXEC, file.Type, "build without -buildmode=pie")
	text := file.Section(".text")
	code := image[uint64(reflect.ValueOf(time.Now).Pointer())-text.Addr+text.Offset:][:256]
	epoch := -time.Date(1885, 1, 1, 0, 0, 0, 0, time.UTC).Unix()
	constant := binary.LittleEndian.AppendUint32(nil, uint32(epoch))
	require.Equal(o.t, 1, bytes.Count(code, constant), "time.Now has changed")
	binary.LittleEndian.PutUint32(code[bytes.Index(code, constant):], uint32(epoch+int64(offset/time.Second)))
	program = filepath.Join(o.t.TempDir(), "trivet")
	require.NoError(o.t, os.WriteFile(program, image, 0o700))
	return program, true
}
