//go:build unix

package edge

import (
	"os"
	"syscall"
)

// upgradeSignals start an upgrade.
var upgradeSignals = []os.Signal{syscall.SIGUSR2}
