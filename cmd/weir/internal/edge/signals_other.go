//go:build !unix

package main

import "os"

// upgradeSignals is empty, because this system has no SIGUSR2.
var upgradeSignals []os.Signal
