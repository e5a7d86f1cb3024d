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

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/service"
	"weir/proxy/server/admin"
	"weir/proxy/server/cluster"
	"weir/proxy/sys/inherit"
)

// A binaryUpgrader holds the state for replacing this process with a new one. This process keeps running normally until
// the new one is ready to serve viewers.
type binaryUpgrader struct {
	inherited *inherit.State
	// held while a new process starts, and forever once it serves; only ever taken with TryLock
	mu         sync.Mutex
	successors chan *inherit.Successor // capacity 1; received by Run
	executable os.FileInfo             // at startup; nil if unknown
	handed     upgradeHandoffState     // by the old process; zero if there is none
	older      olderProcesses
	successor  successorSlot
	changes    *changeGate
	drained    chan struct{} // closed when the last viewer has left after an upgrade
}

var (
	errUpgradeInProgress = errors.New("an upgrade is already in progress or complete")
	errDemo              = errors.New("weir demo cannot be upgraded")
	errPID1              = errors.New(
		"this process is PID 1, so its container would exit with it: replace the container instead")
)

func newBinaryUpgrader(inherited *inherit.State) (*binaryUpgrader, error) {
	s := &binaryUpgrader{inherited: inherited, successors: make(chan *inherit.Successor, 1), changes: newChangeGate()}
	s.drained = make(chan struct{})
	if err := inherited.DecodeNote(&s.handed); err != nil {
		return nil, fmt.Errorf("read the state of the old process: %w", err)
	}
	s.older = newOlderProcesses(s.handed)
	if program, err := executablePath(); err == nil {
		s.executable, _ = os.Stat(program) //nolint:errcheck // nil means unknown
	}
	return s, nil
}

// upgrade starts the executable again with the same arguments, and returns the new process once it serves.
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
	<-n.inherited.Released() // wait for the upgrade that started this process
	successor, err := n.freezeAndStart()
	if err != nil {
		n.mu.Unlock()
		n.log.Error("upgrade failed; this process keeps serving", zap.Error(err))
		return nil, err
	}
	n.successors <- successor
	return successor, nil
}

// freezeAndStart starts a new process. Unless that fails, the admin API of this one accepts no more changes.
func (n *Node) freezeAndStart() (*inherit.Successor, error) {
	if err := n.changes.freeze(); err != nil {
		return nil, err
	}
	successor, err := n.startSuccessor()
	if err != nil {
		n.changes.thaw()
	}
	return successor, err
}

func (n *Node) startSuccessor() (*inherit.Successor, error) {
	program, err := executablePath()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// Drop WATCHDOG_PID, which names this process, so that the new process also feeds systemd's watchdog.
	cmd.Env = slices.DeleteFunc(os.Environ(), isWatchdogPID)
	handoff, err := n.newHandoffServer()
	if err != nil {
		return nil, err
	}
	n.log.Info("starting a new process", zap.String("program", program))
	go handoff.serve(context.Background()) // until this process exits or the upgrade fails
	successor, err := n.inherited.Start(cmd, n.exportState(&handoff.streamHandoffEndpoint))
	if err != nil {
		handoff.Close() //nolint:errcheck // it has no client
	}
	return successor, err
}

// serveOlder starts serving the older processes. lead makes them turn to this one, until its context is done.
func (n *Node) serveOlder() (lead func(context.Context), err error) {
	if len(n.older) == 0 {
		return func(context.Context) {}, nil
	}
	handoff, err := n.newHandoffServer()
	if err != nil {
		return nil, err
	}
	go handoff.serve(context.Background()) // until this process exits
	return func(ctx context.Context) { n.lead(ctx, handoff.streamHandoffEndpoint) }, nil
}

func isWatchdogPID(variable string) bool { return strings.HasPrefix(variable, "WATCHDOG_PID=") }

// reloadAndUpgrade reloads the configuration and then starts a binary upgrade. The new process requests live streams
// from this one by path, so both must map paths to the same sources.
func (n *Node) reloadAndUpgrade() (*inherit.Successor, error) {
	n.reloader.reloadForUpgrade()
	return n.upgrade()
}

// handleUpgradeSignal upgrades on SIGUSR2.
func (n *Node) handleUpgradeSignal() { n.reloadAndUpgrade() } //nolint:errcheck // intended

// serveUpgrade handles POST /upgrade. It responds once the new process is serving viewers or has failed to start.
func (n *Node) serveUpgrade(w http.ResponseWriter, _ *http.Request) {
	successor, err := n.reloadAndUpgrade()
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	writeJSON(w, map[string]int{"pid": successor.PID})
}

// handOver finishes an upgrade in the old process. The new process takes over, while this one serves only its connected
// viewers; handOver returns when the last has left. A signal starts the usual drain timeout.
func (n *Node) handOver(successor *inherit.Successor, parts *service.Group, signals <-chan os.Signal) error {
	n.Front.HandOver()
	n.announce(successor)
	if n.splitter != nil {
		n.splitter.LeaveShared(context.Background()) // while other edges still reach this process
	}
	parts.Drain()
	down := make(chan error, 1)
	go func() {
		parts.StopPart("front")
		if n.splitter != nil {
			n.splitter.ReleaseExclusive(context.Background())
		}
		close(n.drained)
		if n.splitter != nil {
			n.splitter.AwaitNewProcess(context.Background())
		}
		down <- parts.Stop()
	}()
	go n.releaseResources(successor, parts)
	wasInterrupted := false
	others := make(chan *inherit.Successor, 1)
	for {
		select {
		case err := <-down:
			return err
		case err := <-successor.Ended:
			successor = &inherit.Successor{} // its nil channel blocks from now on
			if err != nil {                  // a clean exit means that it was stopped or upgraded in turn
				n.log.Error("the new process crashed; starting another", zap.Error(err))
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

// announce logs the PID of the new process and reports it to systemd as the main PID. If restartSuccessor started that
// process, systemd accepts the report only with NotifyAccess=all.
func (n *Node) announce(successor *inherit.Successor) {
	n.log.Info("a new process serves; this one exits after its last viewer leaves", zap.Int("pid", successor.PID))
	if _, err := daemon.SdNotify(false,
		fmt.Sprintf("MAINPID=%d\n%s", successor.PID, daemon.SdNotifyWatchdog)); err != nil {
		n.log.Warn("cannot notify systemd", zap.Error(err))
	}
}

// restartSuccessor starts another process when the new process of an upgrade has crashed. It tries only once, because a
// supervisor may have started one too.
func (n *Node) restartSuccessor(started chan<- *inherit.Successor) {
	time.Sleep(time.Second) // avoids a tight crash loop
	successor, err := n.startSuccessor()
	if err != nil {
		n.log.Error("cannot start a new process, and this one no longer accepts viewers; restart the service",
			zap.Error(err))
		return
	}
	started <- successor
}

// stopLateSuccessor stops a new process that starts serving during this node's shutdown. It returns when ctx is done.
func (n *Node) stopLateSuccessor(ctx context.Context) {
	select {
	case <-ctx.Done():
	case successor := <-n.successors:
		successor.Release()
		successor.Terminate()
	}
}

// releaseResources hands the new process of an upgrade the resources that only one process can hold: the admin API,
// gossip, the polling of channel lists, and the directories of the cache and the state.
func (n *Node) releaseResources(successor *inherit.Successor, parts *service.Group) {
	defer successor.Release()
	defer n.store.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { parts.StopPart("admin") })
	wg.Go(func() { parts.StopPart("m3u") })
	wg.Go(func() {
		parts.StopPart("discovery") // see replaceRTMPOrigins
		parts.StopPart("roster")
		parts.StopPart("shared") // it needs the cluster to the end
		parts.StopPart("cluster")
	})
	wg.Go(n.balancer.Yield)
	if n.cache != nil {
		wg.Go(func() {
			n.cache.Yield()
			successor.ReleaseCache()
		})
	}
	if n.splitter != nil {
		wg.Go(n.splitter.Yield)
	}
}

// deferGossip returns a copy of parts in which the cluster part starts gossiping only after the old process of an
// upgrade has stopped gossiping.
func (n *Node) deferGossip(parts []admin.NamedPart) []admin.NamedPart {
	parts = slices.Clone(parts)
	for i, p := range parts {
		if c, ok := p.Part.(*cluster.Cluster); ok {
			parts[i].Part = delayedStartCluster{c, n.inherited.Released()}
		}
	}
	return parts
}

// A delayedStartCluster is a cluster that starts only after a channel is closed.
type delayedStartCluster struct {
	*cluster.Cluster
	released <-chan struct{}
}

// Run implements proxy.Part.
func (c delayedStartCluster) Run(ctx context.Context) error { return c.RunAfter(ctx, c.released) }

// hasNewExecutable reports whether the executable has been replaced since startup.
func (u *binaryUpgrader) hasNewExecutable() bool {
	program, err := executablePath()
	if err != nil || u.executable == nil {
		return false
	}
	now, err := os.Stat(program)
	return err == nil && !(os.SameFile(now, u.executable) && now.ModTime().Equal(u.executable.ModTime()))
}

// executablePath returns the executable for the next process. It does not resolve symbolic links, which may point to a
// new version by now.
func executablePath() (string, error) {
	program, err := exec.LookPath(os.Args[0])
	if err != nil {
		return "", err
	}
	return filepath.Abs(program)
}
