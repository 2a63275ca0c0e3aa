package certs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// adminDir is the client directory that Init creates next to those of the members.
const adminDir = "admin"

// Kind is the type of a certificate directory.
type Kind int

const (
	// OfCaller is a directory with client files, or with only the CA certificate.
	OfCaller Kind = iota
	OfMember
	// OfAll is the top-level directory that Init creates.
	OfAll
	// OfNobody is a directory with none of these files.
	OfNobody
)

// KindOf returns the kind of a directory.
func KindOf(dir string) Kind {
	has := func(names ...string) bool {
		for _, name := range names {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				return true
			}
		}
		return false
	}
	switch {
	case has(memberCertFile, memberKeyFile):
		return OfMember
	case has(CAFile, TokenFile, EndpointsFile):
		return OfCaller
	case has(filepath.Join(adminDir, CAFile)):
		return OfAll
	}
	if found, _ := filepath.Glob(filepath.Join(dir, "*", memberCertFile)); len(found) > 0 {
		return OfAll
	}
	return OfNobody
}

// ForCaller returns an error, naming the right directory, if the given one is not for clients.
func ForCaller(dir string) error {
	beside := filepath.Join(filepath.Dir(filepath.Clean(dir)), adminDir)
	inside := filepath.Join(dir, adminDir)
	switch KindOf(dir) {
	case OfMember:
		return fmt.Errorf("%s is a member's directory: clients use %s", dir, named(beside, OfCaller, "the admin directory created by trivet cert init"))
	case OfAll:
		return fmt.Errorf("%s contains the directories of all members: clients use %s", dir, named(inside, OfCaller, "the admin directory created by trivet cert init"))
	case OfNobody:
		return fmt.Errorf("%s has neither %s nor %s nor %s: copy the admin directory created by trivet cert init there", dir, CAFile, TokenFile, EndpointsFile)
	}
	return nil
}

// forMember explains why dir is not the directory of the member with this ID. It never suggests creating a new
// CA for an existing cluster.
func forMember(dir, id string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("directory %s does not exist: initial members get theirs from trivet cert init, and others with --join-token-file", dir)
	}
	parent := filepath.Dir(filepath.Clean(dir))
	switch KindOf(dir) {
	case OfCaller:
		return fmt.Errorf("%s is a client's directory: a member needs its own, %s", dir, named(filepath.Join(parent, id), OfMember, "created by trivet cert init or --join-token-file"))
	case OfAll:
		if own := filepath.Join(dir, id); id != "" && KindOf(own) == OfMember {
			return fmt.Errorf("%s contains the directories of all members: specify %s", dir, own)
		}
		return fmt.Errorf("%s contains the directories of all members: specify one of them", dir)
	case OfMember:
		return fmt.Errorf("%s is incomplete, it has no %s: copy it again from its source", dir, CAFile)
	}
	return fmt.Errorf("%s has no certificates: initial members get theirs from trivet cert init, and others with --join-token-file", dir)
}

// named returns path if it is a directory of the given kind, and the fallback text otherwise.
func named(path string, kind Kind, otherwise string) string {
	if _, err := os.Stat(path); err == nil && KindOf(path) == kind {
		return path
	}
	return otherwise
}
