// Package cputime reports the CPU time of this process.
package cputime
