package proxytest

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy"
)

// minimalMode is a conforming mode that relays RTSP byte by byte and forwards HTTP. faults injects bugs into it.
type minimalMode struct {
	env    proxy.Env
	faults faults
	served prometheus.Counter
}

// faults selects the bugs of a minimalMode. The zero value has none.
type faults struct {
	onNew      func(*minimalMode)
	onRun      func(context.Context) error
	onStatus   func() any
	onHTTP     http.HandlerFunc
	onReject   func(*proxy.RTSPConn) // replaces the error response
	metric     string                // overrides the metric's name
	keepTicket bool
	keepConn   bool
	noTicket   bool
	ignoreGate bool
}

func buildMinimalMode(f faults) buildFunc {
	return func(env proxy.Env) (proxy.Mode, error) {
		m := &minimalMode{env: env, faults: f}
		m.served = prometheus.NewCounter(prometheus.CounterOpts{
			Name: cmp.Or(f.metric, "weir_tiny_viewers_total"), Help: "Viewers served."})
		env.Metrics.MustRegister(m.served)
		if f.onNew != nil {
			f.onNew(m)
		}
		return m, nil
	}
}

func (m *minimalMode) Run(ctx context.Context) error {
	if m.faults.onRun != nil {
		return m.faults.onRun(ctx)
	}
	<-ctx.Done()
	return nil
}

func (m *minimalMode) Status() any {
	if m.faults.onStatus != nil {
		return m.faults.onStatus()
	}
	return struct{}{}
}

func (m *minimalMode) Ready() error { return proxy.DegradedError("tiny") }

func (m *minimalMode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if m.faults.onHTTP != nil {
		m.faults.onHTTP(w, r)
		return
	}
	if r.Method != http.MethodGet {
		m.env.Next.ServeHTTP(w, r)
		return
	}
	ticket, err := m.env.Gate.Admit(r.Context(), proxy.ViewerFrom(r.Context()))
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	if !m.faults.keepTicket {
		defer ticket.Close()
	}
	res, err := m.env.Upstream.Fetch(r, proxy.FetchOptions{})
	if err != nil {
		proxy.Refused(err).WriteHTTP(w)
		return
	}
	defer res.Body.Close()
	w.WriteHeader(res.StatusCode)
	_, _ = io.Copy(w, res.Body)
}

func (m *minimalMode) ServeRTSP(ctx context.Context, c *proxy.RTSPConn) {
	m.served.Inc()
	if !m.faults.keepConn {
		defer c.Close()
	}
	link, err := m.env.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: c.Viewer.Path})
	if err != nil {
		m.reject(c, err)
		return
	}
	defer link.Close()
	if !m.faults.noTicket {
		ticket, err := m.env.Gate.Admit(ctx, c.Viewer)
		if err != nil && !m.faults.ignoreGate {
			m.reject(c, err)
			return
		}
		if err == nil && !m.faults.keepTicket {
			defer ticket.Close()
		}
	}
	m.splice(ctx, c, link)
}

func (m *minimalMode) reject(c *proxy.RTSPConn, err error) {
	if m.faults.onReject != nil {
		m.faults.onReject(c)
		return
	}
	_, _ = c.Write(proxy.Refused(err).Response(c.First).Append(nil))
}

func (m *minimalMode) splice(ctx context.Context, c *proxy.RTSPConn, link *proxy.Link) {
	defer context.AfterFunc(ctx, func() { c.Close() })()
	var wg sync.WaitGroup
	wg.Go(func() {
		defer link.Close()
		_, _ = io.Copy(link, c)
	})
	_, _ = io.Copy(c.Conn, link)
	wg.Wait()
}
