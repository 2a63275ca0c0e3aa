// Package blackbox tests the packages client and scsstore through their exported API, against clusters of package
// trivettest and against scripted members. It contains only tests.
//
// These tests are not beside the code that they test, because go mod tidy in a user's module downloads everything
// that the tests of an imported package import, which would include the whole server. A test in internal/arch
// enforces this.
//
// The examples, and the tests that need unexported names, stay in package client. Those that need a cluster use one
// in a child process.
package blackbox
