// Package dev implements trivet dev, which runs a local cluster with one child process per member.
package dev
