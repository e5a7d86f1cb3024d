package agent

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

// measure samples the host's connections, CPU and traffic.
func (a *Agent) measure(now time.Time) {
	ports, countErr := a.countConns(now)
	read, readErr := readMachine(a.opts.Interface)
	read.at = now
	text := ""
	if err := errors.Join(countErr, readErr); err != nil {
		text = err.Error()
	}
	a.mu.Lock()
	a.host = a.meter.add(read)
	a.host.counted = countErr == nil
	for _, n := range ports {
		a.host.sessions += n
	}
	for _, s := range a.services {
		s.connections = ports[portOf(s.Addr)]
	}
	changed := text != a.measureErr
	a.measureErr = text
	a.mu.Unlock()
	if changed && text != "" {
		a.log.Warn("cannot measure the host completely", zap.String("error", text))
	}
}

// countConns returns the number of connections to each service port, excluding the agent's probes.
func (a *Agent) countConns(now time.Time) (map[uint16]int, error) {
	ports := map[uint16]int{}
	for _, s := range a.services {
		ports[portOf(s.Addr)] = 0
	}
	err := established(func(port uint16, remote netip.AddrPort) {
		if n, ours := ports[port]; ours && !a.healthCheckConns.has(healthCheckConnID{remote, port}) {
			ports[port] = n + 1
		}
	})
	a.healthCheckConns.prune(now)
	return ports, err
}

// hostCounters is one reading of the kernel's cumulative counters and of the CPU pressure.
type hostCounters struct {
	at       time.Time
	cpu      cpuTime
	sent     uint64 // in bytes
	hasSent  bool   // whether sent is valid
	pressure float64
}

// A cpuTime is CPU time in ticks, summed over all processors. total is 0 if unknown.
type cpuTime struct{ busy, total uint64 }

// A hostUsageMeter derives smoothed CPU and traffic rates from successive counter readings.
type hostUsageMeter struct {
	last      hostCounters
	cpu, sent movingAverage
}

func (m *hostUsageMeter) add(c hostCounters) hostStats {
	old := m.last
	m.last = c
	if old.cpu.total > 0 && c.cpu.total > old.cpu.total && c.cpu.busy >= old.cpu.busy {
		m.cpu.add(float64(c.cpu.busy-old.cpu.busy) / float64(c.cpu.total-old.cpu.total))
	}
	seconds := c.at.Sub(old.at).Seconds()
	if old.hasSent && c.hasSent && seconds > 0 && c.sent >= old.sent {
		m.sent.add(float64(c.sent-old.sent) * 8 / seconds)
	}
	return hostStats{rate: proxy.BitRate(m.sent.value), cpu: min(m.cpu.value, 1), pressure: c.pressure}
}

// A movingAverage is an exponential moving average with a weight of 1/3. It smooths out the bursts of segment traffic.
type movingAverage struct {
	value float64
	known bool
}

func (a *movingAverage) add(v float64) {
	if !a.known {
		a.value, a.known = v, true
		return
	}
	a.value += (v - a.value) / 3
}

// A healthCheckConnTracker tracks the connections of the agent's own probes, so that they are not counted as viewers. A
// closed connection stays in the set until the current measurement ends. The zero value is ready to use.
type healthCheckConnTracker struct {
	mu     sync.Mutex
	closed map[healthCheckConnID]time.Time // time of closing; zero while open
}

// A healthCheckConnID identifies a probe connection by source address and destination port. The port is needed because
// a client of another service may use the same source address.
type healthCheckConnID struct {
	from netip.AddrPort
	to   uint16
}

// withoutAddr returns the ID that the connection has during its dial, when only its ports are known.
func (id healthCheckConnID) withoutAddr() healthCheckConnID {
	return healthCheckConnID{netip.AddrPortFrom(netip.Addr{}, id.from.Port()), id.to}
}

// dial registers a connection before it connects, because the kernel lists it before the dial returns.
func (h *healthCheckConnTracker) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	deadline, _ := ctx.Deadline() // at which a failed attempt is forgotten
	d := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(fd uintptr) {
			h.set(healthCheckConnID{netip.AddrPortFrom(netip.Addr{}, bindPort(fd)), portOf(addr)}, deadline)
		})
	}}
	c, err := d.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	at := c.LocalAddr().(*net.TCPAddr).AddrPort()
	p := healthCheckConnID{
		netip.AddrPortFrom(at.Addr().Unmap().WithZone(""), at.Port()), uint16(c.RemoteAddr().(*net.TCPAddr).Port),
	}
	h.set(p, time.Time{})
	return &healthCheckConn{c, h, p}, nil
}

func (h *healthCheckConnTracker) set(p healthCheckConnID, closed time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed == nil {
		h.closed = map[healthCheckConnID]time.Time{}
	}
	delete(h.closed, p.withoutAddr())
	h.closed[p] = closed
}

func (h *healthCheckConnTracker) has(p healthCheckConnID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, isDialed := h.closed[p]
	_, isDialing := h.closed[p.withoutAddr()]
	return isDialed || isDialing
}

// prune forgets the probe connections that were closed before t.
func (h *healthCheckConnTracker) prune(t time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.closed, func(_ healthCheckConnID, closed time.Time) bool {
		return !closed.IsZero() && closed.Before(t)
	})
}

// A healthCheckConn is a probe's connection. It records its closing in a healthCheckConnTracker.
type healthCheckConn struct {
	net.Conn
	set *healthCheckConnTracker
	key healthCheckConnID
}

// Close implements [net.Conn].
func (c *healthCheckConn) Close() error {
	err := c.Conn.Close()
	c.set.set(c.key, time.Now())
	return err
}
