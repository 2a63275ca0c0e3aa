// Package arch tests the import rules between packages.
package arch
