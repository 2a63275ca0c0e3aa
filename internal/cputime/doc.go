// Package cputime reports the CPU time and the CPU limit of this process.
package cputime
