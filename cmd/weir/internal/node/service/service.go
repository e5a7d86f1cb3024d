// Package service runs the parts of an edge or an agent as a long-lived process: it starts them in order, drains and
// stops them in reverse, handles signals, and notifies systemd.
package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"

	"weir/cmd/weir/internal/cli"
	"weir/proxy"
	"weir/proxy/server/admin"
)

// A Group holds the running components (parts) of an edge or agent process, and stops them in order.
type Group struct {
	// DuringNotice, if set, runs when Shutdown has drained the parts. The notice lasts at least until it returns.
	DuringNotice func()
	// BeforeAdminStops, if set, runs when Stop has stopped all parts but the admin API.
	BeforeAdminStops func()

	log    *zap.Logger
	parts  []*runningComponent // in start order
	failed chan error          // holds the first failure
}

// A runner is a component that a Group can run. It may also implement [proxy.Drainer].
type runner interface{ Run(context.Context) error }

// A runningComponent is a part and the goroutine that runs it.
type runningComponent struct {
	name string
	runner
	cancel context.CancelFunc
	done   chan error // receives the result of Run, and is then closed
}

// Start starts the admin API and then the parts. The admin API stops last, so that it reports the drain to the
// end. Canceling ctx does not stop the parts, because they must stop in order.
func Start(ctx context.Context, api *admin.Admin, parts []admin.NamedPart, log *zap.Logger) *Group {
	g := &Group{log: log, failed: make(chan error, 1)}
	g.start(ctx, "admin", api)
	for _, p := range parts {
		g.start(ctx, p.Name, p.Part)
	}
	return g
}

func (g *Group) start(ctx context.Context, name string, r runner) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	p := &runningComponent{name, r, cancel, make(chan error, 1)}
	g.parts = append(g.parts, p)
	go func() {
		defer close(p.done)
		err := r.Run(ctx)
		if err == nil && ctx.Err() == nil {
			err = errors.New("stopped unexpectedly")
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", name, err)
			proxy.TrySend(g.failed, err) // only the first failure counts
		}
		p.done <- err
	}()
}

// Failed receives the error of the first part that stops by itself.
func (g *Group) Failed() <-chan error { return g.failed }

// Drain calls Drain on every part that implements [proxy.Drainer].
func (g *Group) Drain() {
	for _, p := range g.parts {
		if d, ok := p.runner.(proxy.Drainer); ok {
			d.Drain()
		}
	}
}

// StopPart stops the named part, if there is one, and waits for it.
func (g *Group) StopPart(name string) {
	for _, p := range g.parts {
		if p.name == name {
			p.cancel()
			<-p.done
		}
	}
}

// Stop stops the parts in reverse start order, each after the one before has returned.
func (g *Group) Stop() error {
	var errs []error
	for i, p := range slices.Backward(g.parts) {
		if i == 0 && g.BeforeAdminStops != nil {
			g.BeforeAdminStops()
		}
		p.cancel()
		errs = append(errs, <-p.done)
	}
	g.log.Info("stopped")
	return errors.Join(errs...)
}

// Shutdown drains the parts, waits for the duration notice so that load balancers see the drain, and then stops the
// parts. A signal makes it return [cli.ErrAborted] at once, with parts still running.
func (g *Group) Shutdown(notice time.Duration, signals <-chan os.Signal) error {
	stopped := make(chan error, 1)
	go func() {
		g.Drain()
		over := time.After(notice)
		if g.DuringNotice != nil {
			g.DuringNotice()
		}
		<-over
		stopped <- g.Stop()
	}()
	select {
	case err := <-stopped:
		return err
	case <-signals:
		return cli.ErrAborted
	}
}

// NewRegistry returns a metrics registry with the collectors of the Go runtime and the process.
func NewRegistry() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}
