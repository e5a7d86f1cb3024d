//go:build !unix

package main

import "os"

// replaceSignals have a node start a new process in its place: there are none.
var upgradeSignals []os.Signal
