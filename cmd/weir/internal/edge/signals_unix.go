//go:build unix

package edge

import (
	"os"
	"syscall"
)

// replaceSignals have a node start a new process in its place.
var upgradeSignals = []os.Signal{syscall.SIGUSR2}
