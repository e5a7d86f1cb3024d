//go:build !unix

package edge

import "os"

// upgradeSignals is empty, because this system has no SIGUSR2.
var upgradeSignals []os.Signal
