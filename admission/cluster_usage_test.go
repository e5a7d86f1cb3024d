package admission

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A fakeGossip simulates cluster gossip. Each message becomes visible to all edges after delay.
type fakeGossip struct {
	delay    time.Duration
	mu       sync.Mutex
	messages map[[2]string][]gossipMessage // by node and topic, oldest first
}

type gossipMessage struct {
	b               []byte
	at, from, until time.Time
}

func newFakeGossip(delay time.Duration) *fakeGossip {
	return &fakeGossip{delay: delay, messages: map[[2]string][]gossipMessage{}}
}

// A fakePeer is one node's proxy.Peers view of a fakeGossip.
type fakePeer struct {
	*fakeGossip
	name string
}

func (fakePeer) Owner(string) (string, bool) { return "", true }

func (p fakePeer) Tell(topic string, b []byte, ttl time.Duration) {
	if len(b) > maxGossipSize {
		panic("gossip message is too large")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	key, now := [2]string{p.name, topic}, time.Now()
	p.messages[key] = append(p.messages[key], gossipMessage{
		bytes.Clone(b), now, now.Add(p.delay), now.Add(p.delay + ttl),
	})
}

func (p fakePeer) Told(topic string) iter.Seq2[string, []byte] {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, received := time.Now(), map[string][]byte{}
	for key, all := range p.messages {
		if key[1] != topic {
			continue
		}
		for _, s := range slices.Backward(all) {
			if !now.Before(s.from) {
				if now.Before(s.until) {
					received[key[0]] = s.b
				}
				break
			}
		}
	}
	return maps.All(received)
}

func (p fakePeer) Retain(topic string, b []byte) { p.Tell("="+topic, b, 24*time.Hour) }

func (p fakePeer) Retained(topic string) iter.Seq2[string, []byte] { return p.Told("=" + topic) }

// sentSince returns the messages that the node has published on topic since the given time.
func (p fakePeer) sentSince(topic string, since time.Time) []gossipMessage {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.messages[[2]string{p.name, topic}]
	i := slices.IndexFunc(all, func(s gossipMessage) bool { return !s.at.Before(since) })
	if i < 0 {
		return nil
	}
	return slices.Clone(all[i:])
}

// Each kind of limit applies across two edges within two seconds, and is released when the other edge stops.
func TestClusterCounts(t *testing.T) {
	f := func(flag string, one func(n int) *proxy.Viewer, want proxy.Reason) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			others := newFakeGossip(0)
			edge := func(name string) (*Gate, context.CancelFunc) {
				g := newTestGate(t, flag, "-admission.cluster=sum")
				g.peers = fakePeer{others, name}
				ctx, stop := context.WithCancel(ctx)
				go g.Run(ctx) //nolint:errcheck // returns nil when ctx is done
				return g, stop
			}
			a, stopA := edge("a")
			b, _ := edge("b")
			synctest.Wait()
			for n := range 5 {
				ticket, err := a.Admit(ctx, one(n))
				if err != nil {
					t.Fatalf("%s: the %dth: %v", flag, n, err)
				}
				if err := ticket.Declare(10 * mbit); err != nil {
					t.Fatalf("%s: the %dth: %v", flag, n, err)
				}
			}
			time.Sleep(2 * time.Second)
			synctest.Wait()
			if _, err := b.Admit(ctx, one(9)); proxytest.ReasonOf(err) != want {
				t.Errorf("%s: on the other edge: %v, want %s", flag, err, want)
			}
			if s := b.Status().(gateStatus).Others; s == nil || s.Edges != 1 || s.Viewers != 5 || s.Needed != 55*mbit {
				t.Errorf("%s: the other edge reports %+v", flag, s)
			}
			stopA()
			time.Sleep(12 * time.Second)
			synctest.Wait()
			if _, err := b.Admit(ctx, one(9)); err != nil {
				t.Errorf("%s: after the first has died: %v", flag, err)
			}
			stop()
			synctest.Wait()
		})
	}
	plain := func(n int) *proxy.Viewer { return proxytest.NewViewer("rtsp", "/a", n) }
	f("-admission.max-viewers=5", plain, proxy.Full)
	f("-admission.per-stream=5", plain, proxy.Full)
	f("-admission.bandwidth=55Mbit/s", plain, proxy.NoBandwidth)
	f("-admission.per-user=5", func(n int) *proxy.Viewer {
		v := proxytest.NewViewer("rtsp", "/a", n)
		v.Subject = "ann"
		return v
	}, proxy.TooMany)
}

func TestReportFitsMessage(t *testing.T) {
	g := newTestGate(t, "-admission.per-stream=9")
	for n := range 300 {
		g.Admit(t.Context(), proxytest.NewViewer("rtsp", string(rune('a'+n%26))+string(rune('a'+n/26)),
			n)) //nolint:errcheck // no limit is reached
	}
	if n := len(g.slots.report(countsPerReport(4)).encode(1)); n > maxGossipSize || n < maxGossipSize-reportCountLen {
		t.Errorf("%d bytes", n)
	}
}

// An arbitrary usage report cannot produce negative or unbounded totals.
func FuzzUsageReport(f *testing.F) {
	g := newTestGate(f, "-admission.per-stream=9")
	g.Admit(f.Context(), proxytest.NewViewer("rtsp", "/a", 1)) //nolint:errcheck // no limit is reached
	f.Add(g.slots.report(9).encode(1))
	f.Fuzz(func(t *testing.T, b []byte) {
		a := &clusterUsage{}
		a.add(b, 2)
		if a.viewers < 0 || a.need < 0 || a.viewers > 1<<24 {
			t.Errorf("%+v", a)
		}
	})
}
