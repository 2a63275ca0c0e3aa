// Package uitest drives the page at /ui/ in a real Chromium, as a person does, on a cluster of three processes. It is a module of its own,
// so that programs which use Trivet do not get what it needs. make ui-check runs it.
package uitest
