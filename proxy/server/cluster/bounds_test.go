package cluster

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"weir/proxy/proxytest"
)

// The member table has a limit, and departed nodes free their slots.
func TestMembersAreBounded(t *testing.T) {
	p := nodeConfig{name: "me", quiet: true}.build(t)
	defer p.transport.Shutdown() //nolint:errcheck // always returns nil
	e := eventDelegate{p.Cluster}
	join := func(n int) (*memberlist.Node, error) {
		i := rogueIdentity("n")
		i.Epoch = uint64(n)
		i.ID = ID{byte(n), byte(n >> 8), byte(n >> 16)}
		meta, _ := i.encode()
		m := &memberlist.Node{
			Name: i.instanceName(), Addr: net.IPv4(10, byte(n>>16), byte(n>>8), byte(n)), Port: 1, Meta: meta, PMin: 1,
			PMax: 5, PCur: 2, DMin: 1, DMax: 1, DCur: 1,
		}
		err := e.NotifyAlive(m)
		if err == nil {
			e.NotifyJoin(m)
		}
		return m, err
	}
	var in []*memberlist.Node
	for n := range maxNodes + 100 {
		if m, err := join(n); err == nil {
			in = append(in, m)
		}
	}
	if len(in) != maxNodes {
		t.Errorf("%d nodes got in, want %d", len(in), maxNodes)
	}
	for _, m := range in {
		e.NotifyLeave(m)
	}
	if len(p.members.all) > maxLeft {
		t.Errorf("%d nodes are remembered", len(p.members.all))
	}
	if _, err := join(10 * maxNodes); err != nil {
		t.Errorf("no room for a new one: %v", err)
	}
}

// Connections that send nothing, or stall after their first byte, are limited and do not keep a node from joining.
func TestStreamsAreBounded(t *testing.T) {
	t.Parallel()
	a := nodeConfig{name: "a", quiet: true}.build(t).run()
	dial := func(n int, first ...byte) (all []net.Conn) {
		for range n {
			c, err := net.Dial("tcp", a.transport.advertise.String())
			proxytest.Must(t, err)
			t.Cleanup(func() { c.Close() })
			c.Write(first) //nolint:errcheck // the node may have closed it
			all = append(all, c)
		}
		return all
	}
	silent := dial(maxPendingConns + 1)
	if _, err := silent[0].Read(make([]byte, 1)); err == nil {
		t.Error("the oldest silent connection is served")
	}
	stalled := dial(maxStreams+20, 244) // starts memberlist's label header
	open := func() int {
		a.transport.conns.mu.Lock()
		defer a.transport.conns.mu.Unlock()
		return len(a.transport.conns.streams)
	}
	b := startNode(t, "b", a)
	waitForMembership(t, a, b)
	if n := open(); n > maxStreams+10 { // some are outbound, or about to be closed
		t.Errorf("%d connections are served", n)
	}
	for _, c := range stalled {
		c.Close() //nolint:errcheck // nothing is waiting to be sent
	}
	proxytest.WaitFor(t, "all slots released", func() bool { return open() == 0 })
}

// An endlessConn always has data to read.
type endlessConn struct{ net.Conn }

func (endlessConn) Read(b []byte) (int, error) { return len(b), nil }
func (endlessConn) Close() error               { return nil }

func TestInboundBytesAreBounded(t *testing.T) {
	tr := idleNode(t).transport
	first, second := tr.track(endlessConn{}, true), tr.track(endlessConn{}, true)
	_, err := io.CopyN(io.Discard, first, maxInboundBytes/2)
	proxytest.Must(t, err)
	if n, err := io.Copy(io.Discard, second); n != maxInboundBytes/2 || err != errInboundLimit {
		t.Errorf("read %d bytes, %v, want %d and the limit", n, err, maxInboundBytes/2)
	}
	second.Close()
	if _, err := io.CopyN(io.Discard, first, maxInboundBytes/2); err != nil {
		t.Errorf("after the other stream was closed: %v", err)
	}
}

func TestDepartedPeersArePruned(t *testing.T) {
	now := time.Now()
	gone, recent := newID("gone"), newID("recent")
	u := &Upstream{excluded: map[ID]time.Time{gone: now.Add(-time.Second), recent: now.Add(exclusionTTL)}}
	u.lastProbes.Store(gone, probeResult{200, now.Add(-time.Second)})
	u.prune(now)
	if _, ok := u.lastProbes.Load(gone); ok || len(u.excluded) != 1 || !u.isExcluded(recent, now) {
		t.Errorf("probe result kept: %v; excluded peers: %v", ok, u.excluded)
	}
}
