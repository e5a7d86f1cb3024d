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
type succession struct {
	estate  *inherit.State
	mu      sync.Mutex              // held while a process starts, and for good once one serves
	heirs   chan *inherit.Successor // of one, to run
	program os.FileInfo             // as it was at the start; nil: not known
}

// A legacy is what the new process is told.
type legacy struct {
	Found   []passthrough.DiscoveredOrigin // origins of which agents tell: it need not wait for gossip
	Streams *loan                          // nil: none are lent
	Orders  admission.Orders               // of the operators
}

var (
	errReplacing = errors.New("a new process starts already, or serves")
	errDemo      = errors.New("a demonstration cannot be replaced")
	errFirst     = errors.New("this process is the first of its container, which ends with it: replace the container")
)

func newSuccession(estate *inherit.State) *succession {
	s := &succession{estate: estate, heirs: make(chan *inherit.Successor, 1)}
	if program, err := program(); err == nil {
		s.program, _ = os.Stat(program) //nolint:errcheck // then it is not known
	}
	return s
}

// replace starts the program anew, with the same command line, and returns the new process once that serves.
func (n *Node) replace() (*inherit.Successor, error) {
	switch {
	case n.estate == nil:
		return nil, errDemo
	case os.Getpid() == 1:
		return nil, errFirst
	}
	if !n.mu.TryLock() {
		return nil, errReplacing
	}
	<-n.estate.Released() // by the process before this one
	heir, err := n.startAnew()
	if err != nil {
		n.mu.Unlock()
		n.log.Error("no new process takes over, this one goes on", zap.Error(err))
		return nil, err
	}
	n.heirs <- heir
	return heir, nil
}

func (n *Node) startAnew() (*inherit.Successor, error) {
	program, err := program()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = slices.DeleteFunc(os.Environ(), isWatchdogPID) // systemd means whoever is its main process
	var l legacy
	if n.found != nil {
		l.Found = n.found.known()
	}
	l.Orders = n.gate.Orders()
	n.log.Info("a new process starts", zap.String("program", program))
	lender := n.newLender()
	if lender == nil {
		return n.estate.Start(cmd, l)
	}
	l.Streams = &lender.loan
	go lender.serve(context.Background()) // until this process ends, or the new one does not serve
	heir, err := n.estate.Start(cmd, l)
	if err != nil {
		lender.Close() //nolint:errcheck // nobody asks any more
	}
	return heir, err
}

func isWatchdogPID(variable string) bool { return strings.HasPrefix(variable, "WATCHDOG_PID=") }

// renew is replace after a reload: the new process borrows live streams from this one, and means them by the new
// configuration.
func (n *Node) renew() (*inherit.Successor, error) {
	n.change.reload() //nolint:errcheck // it is logged, and the new process says what is wrong
	return n.replace()
}

// replaces is for a signal: what went wrong has been logged.
func (n *Node) replaces() { n.renew() } //nolint:errcheck // see above

// A successor is the answer to POST /upgrade.
type successor struct {
	PID int `json:"pid"`
}

// serveReplace answers when the new process serves, or says why it does not.
func (n *Node) serveReplace(w http.ResponseWriter, _ *http.Request) {
	heir, err := n.renew()
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	writeJSON(w, successor{heir.PID})
}

// resign leaves everything to the new process but the viewers who are here, and returns when the last of them has gone.
// A signal gives them the time that they have when a node ends.
func (n *Node) resign(heir *inherit.Successor, parts *service.PartGroup, signals <-chan os.Signal) error {
	n.announce(heir)
	n.Front.HandOver()
	parts.Drain()
	down := make(chan error, 1)
	go func() { down <- parts.Stop() }()
	go n.release(heir, parts)
	hurried := false
	others := make(chan *inherit.Successor, 1)
	for {
		select {
		case err := <-down:
			return err
		case err := <-heir.Ended:
			heir = &inherit.Successor{} // of which nothing is heard
			if err != nil {             // else an operator has ended it, or it has left its place to another one
				n.log.Error("the new process has died, another one starts", zap.Error(err))
				go n.startAnother(others)
			}
		case heir = <-others:
			n.announce(heir)
			heir.Release()
		case sig := <-signals:
			switch {
			case sig != os.Interrupt:
				n.Front.SetDrainTimeout(n.timeout)
			case hurried:
				return cli.ErrTwice
			default:
				hurried = true
				n.Front.SetDrainTimeout(quickDrain)
			}
		}
	}
}

// announce tells people and systemd which process serves.
func (n *Node) announce(heir *inherit.Successor) {
	n.log.Info("a new process serves, this one ends with its last viewer", zap.Int("pid", heir.PID))
	if _, err := daemon.SdNotify(false, fmt.Sprintf("MAINPID=%d\n%s", heir.PID, daemon.SdNotifyWatchdog)); err != nil {
		n.log.Warn("systemd not told", zap.Error(err))
	}
}

// startAnother starts a process after one that has died. It tries once: another one may serve already.
func (n *Node) startAnother(started chan<- *inherit.Successor) {
	time.Sleep(time.Second) // it may die each time
	heir, err := n.startAnew()
	if err != nil {
		n.log.Error("no new process takes over, and this one accepts nobody", zap.Error(err))
		return
	}
	started <- heir
}

// refuseHeir ends a new process that begins to serve while the node ends, until ctx is done.
func (n *Node) refuseHeir(ctx context.Context) {
	select {
	case <-ctx.Done():
	case heir := <-n.heirs:
		heir.Release()
		heir.Terminate()
	}
}

// release gives the new process what only one can have: the operators' door, gossip, and the folder of the cache.
func (n *Node) release(heir *inherit.Successor, parts *service.PartGroup) {
	defer heir.Release()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { parts.StopPart("admin") })
	wg.Go(func() { parts.StopPart("cluster") })
	for _, p := range n.Parts {
		if y, ok := p.Part.(proxy.Yielder); ok {
			wg.Go(y.Yield)
		}
	}
}

// catchUp reads the configuration again once the process before changes it no more: sources may have come by its door.
func (n *Node) catchUp(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.estate.Released():
		n.change.removeTempFiles()
		n.change.reload() //nolint:errcheck // it is logged
	}
}

// deferGossip returns parts with the cluster wrapped, so that it starts only after the old process has stopped its own.
func (n *Node) deferGossip(parts []admin.NamedPart) []admin.NamedPart {
	parts = slices.Clone(parts)
	for i, p := range parts {
		if c, ok := p.Part.(*cluster.Cluster); ok {
			parts[i].Part = latecomer{c, n.estate.Released()}
		}
	}
	return parts
}

// A latecomer runs once something is free.
type latecomer struct {
	*cluster.Cluster
	free <-chan struct{}
}

// Run implements proxy.Part.
func (l latecomer) Run(ctx context.Context) error {
	select {
	case <-l.free:
		return l.Cluster.Run(ctx)
	case <-ctx.Done():
		return nil
	}
}

// outdated reports whether the program is another one than at the start.
func (s *succession) outdated() bool {
	program, err := program()
	if err != nil || s.program == nil {
		return false
	}
	now, err := os.Stat(program)
	return err == nil && !(os.SameFile(now, s.program) && now.ModTime().Equal(s.program.ModTime()))
}

// program is where the program of the next process stands: a link may lead to another version by now.
func program() (string, error) {
	program, err := exec.LookPath(os.Args[0])
	if err != nil {
		return "", err
	}
	return filepath.Abs(program)
}
