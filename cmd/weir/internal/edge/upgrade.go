package edge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"weir/admission"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/service"
	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/admin"
	"weir/proxy/cluster"
	"weir/proxy/inherit"
)

// A succession is how a new process takes the place of this one. Until it serves, nothing changes here.
type upgrader struct {
	inherited  *inherit.State
	mu         sync.Mutex              // held while a process starts, and for good once one serves
	successors chan *inherit.Successor // of one, to run
	executable os.FileInfo             // as it was at the start; nil: not known
}

// A legacy is what the new process is told.
type upgradeState struct {
	Found   []passthrough.DiscoveredOrigin // origins of which agents tell: it need not wait for gossip
	Streams *handoffEndpoint               // nil: none are lent
	Orders  admission.AdminState           // of the operators
}

var (
	errUpgradeInProgress = errors.New("a new process starts already, or serves")
	errDemo              = errors.New("a demonstration cannot be replaced")
	errPID1              = errors.New("this process is the first of its container, which ends with it: replace the container")
)

func newUpgrader(inherited *inherit.State) *upgrader {
	s := &upgrader{inherited: inherited, successors: make(chan *inherit.Successor, 1)}
	if program, err := executablePath(); err == nil {
		s.executable, _ = os.Stat(program) //nolint:errcheck // then it is not known
	}
	return s
}

// replace starts the program anew, with the same command line, and returns the new process once that serves.
func (n *Node) upgrade() (*inherit.Successor, error) {
	switch {
	case n.inherited == nil:
		return nil, errDemo
	case os.Getpid() == 1:
		return nil, errPID1
	}
	if !n.mu.TryLock() {
		return nil, errUpgradeInProgress
	}
	<-n.inherited.Released() // by the process before this one
	successor, err := n.startSuccessor()
	if err != nil {
		n.mu.Unlock()
		n.log.Error("no new process takes over, this one goes on", zap.Error(err))
		return nil, err
	}
	n.successors <- successor
	return successor, nil
}

func (n *Node) startSuccessor() (*inherit.Successor, error) {
	program, err := executablePath()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = slices.DeleteFunc(os.Environ(), isWatchdogPID) // systemd means whoever is its main process
	var l upgradeState
	if n.discovery != nil {
		l.Found = n.discovery.snapshot()
	}
	l.Orders = n.admission.AdminState()
	n.log.Info("a new process starts", zap.String("program", program))
	handoff := n.newHandoffServer()
	if handoff == nil {
		return n.inherited.Start(cmd, l)
	}
	l.Streams = &handoff.handoffEndpoint
	go handoff.serve(context.Background()) // until this process ends, or the new one does not serve
	successor, err := n.inherited.Start(cmd, l)
	if err != nil {
		handoff.Close() //nolint:errcheck // nobody asks any more
	}
	return successor, err
}

func isWatchdogPID(variable string) bool { return strings.HasPrefix(variable, "WATCHDOG_PID=") }

// renew is replace after a reload: the new process borrows live streams from this one, and means them by the new
// configuration.
func (n *Node) reloadAndUpgrade() (*inherit.Successor, error) {
	n.reloader.reload() //nolint:errcheck // it is logged, and the new process says what is wrong
	return n.upgrade()
}

// replaces is for a signal: what went wrong has been logged.
func (n *Node) handleUpgradeSignal() { n.reloadAndUpgrade() } //nolint:errcheck // see above

// A successor is the answer to POST /upgrade.
type upgradeResponse struct {
	PID int `json:"pid"`
}

// serveReplace answers when the new process serves, or says why it does not.
func (n *Node) serveUpgrade(w http.ResponseWriter, _ *http.Request) {
	successor, err := n.reloadAndUpgrade()
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, upgradeResponse{successor.PID})
}

// resign leaves everything to the new process but the viewers who are here, and returns when the last of them has gone.
// A signal gives them the time that they have when a node ends.
func (n *Node) handOver(successor *inherit.Successor, parts *service.Group, signals <-chan os.Signal) error {
	n.announce(successor)
	n.Front.HandOver()
	parts.Drain()
	down := make(chan error, 1)
	go func() { down <- parts.Stop() }()
	go n.releaseResources(successor, parts)
	wasInterrupted := false
	others := make(chan *inherit.Successor, 1)
	for {
		select {
		case err := <-down:
			return err
		case err := <-successor.Ended:
			successor = &inherit.Successor{} // of which nothing is heard
			if err != nil {                  // else an operator has ended it, or it has left its place to another one
				n.log.Error("the new process has died, another one starts", zap.Error(err))
				go n.restartSuccessor(others)
			}
		case successor = <-others:
			n.announce(successor)
			successor.Release()
		case sig := <-signals:
			switch {
			case sig != os.Interrupt:
				n.Front.SetDrainTimeout(n.drainTimeout)
			case wasInterrupted:
				return cli.ErrAborted
			default:
				wasInterrupted = true
				n.Front.SetDrainTimeout(interruptDrainTimeout)
			}
		}
	}
}

// announce tells people and systemd which process serves.
func (n *Node) announce(successor *inherit.Successor) {
	n.log.Info("a new process serves, this one ends with its last viewer", zap.Int("pid", successor.PID))
	if _, err := daemon.SdNotify(false, fmt.Sprintf("MAINPID=%d\n%s", successor.PID, daemon.SdNotifyWatchdog)); err != nil {
		n.log.Warn("systemd not told", zap.Error(err))
	}
}

// startAnother starts a process after one that has died. It tries once: another one may serve already.
func (n *Node) restartSuccessor(started chan<- *inherit.Successor) {
	time.Sleep(time.Second) // it may die each time
	successor, err := n.startSuccessor()
	if err != nil {
		n.log.Error("no new process takes over, and this one accepts nobody", zap.Error(err))
		return
	}
	started <- successor
}

// refuseHeir ends a new process that begins to serve while the node ends, until ctx is done.
func (n *Node) stopLateSuccessor(ctx context.Context) {
	select {
	case <-ctx.Done():
	case successor := <-n.successors:
		successor.Release()
		successor.Terminate()
	}
}

// release gives the new process what only one can have: the operators' door, gossip, and the folder of the cache.
func (n *Node) releaseResources(successor *inherit.Successor, parts *service.Group) {
	defer successor.Release()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { parts.StopPart("admin") })
	wg.Go(func() { parts.StopPart("cluster") })
	for _, p := range n.Parts {
		if y, ok := p.Part.(proxy.UpgradeReleaser); ok {
			wg.Go(y.Yield)
		}
	}
}

// catchUp reads the configuration again once the process before changes it no more: sources may have come by its door.
func (n *Node) reloadWhenReleased(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.inherited.Released():
		n.reloader.removeTempFiles()
		n.reloader.reload() //nolint:errcheck // it is logged
	}
}

// deferGossip returns parts with the cluster wrapped, so that it starts only after the old process has stopped its own.
func (n *Node) deferGossip(parts []admin.NamedPart) []admin.NamedPart {
	parts = slices.Clone(parts)
	for i, p := range parts {
		if c, ok := p.Part.(*cluster.Cluster); ok {
			parts[i].Part = deferredCluster{c, n.inherited.Released()}
		}
	}
	return parts
}

// A latecomer runs once something is free.
type deferredCluster struct {
	*cluster.Cluster
	released <-chan struct{}
}

// Run implements proxy.Part.
func (l deferredCluster) Run(ctx context.Context) error {
	select {
	case <-l.released:
		return l.Cluster.Run(ctx)
	case <-ctx.Done():
		return nil
	}
}

// outdated reports whether the program is another one than at the start.
func (s *upgrader) hasNewExecutable() bool {
	program, err := executablePath()
	if err != nil || s.executable == nil {
		return false
	}
	now, err := os.Stat(program)
	return err == nil && !(os.SameFile(now, s.executable) && now.ModTime().Equal(s.executable.ModTime()))
}

// program is where the program of the next process stands: a link may lead to another version by now.
func executablePath() (string, error) {
	program, err := exec.LookPath(os.Args[0])
	if err != nil {
		return "", err
	}
	return filepath.Abs(program)
}
