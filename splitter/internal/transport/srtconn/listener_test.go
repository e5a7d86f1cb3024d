package srtconn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	gosrt "github.com/datarhei/gosrt"
	"github.com/datarhei/gosrt/packet"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy/proxytest"
)

// gosrt's listener ignores a repeated conclusion, so its callers fail if the fourth handshake is lost.
func TestLostHandshakes(t *testing.T) {
	for lost, name := range []string{"induction", "its response", "conclusion", "its response"} {
		inBubble(t, name, func(t *testing.T) {
			l, n := newLink(testRTT, 0), 0
			l.set(0, func([]byte) bool { n++; return n-1 != lost })
			began := time.Now()
			from, to := l.connect(t, setup{testConfig, true, testPassphrase, 16})
			if d := time.Since(began); d < handshakeInterval || d > 2*handshakeInterval {
				t.Errorf("connected after %v", d)
			}
			transfer(t, from, to, 5, frameInterval)
		})
	}
}

// A slowStartSocket delays the induction response, loses the first data packet, and delays its retransmission.
type slowStartSocket struct {
	Socket
	delay         time.Duration
	delayed, lost atomic.Bool
}

func (s *slowStartSocket) Write(to Route, datagrams ...[]byte) {
	if !s.delayed.Swap(true) {
		<-time.After(s.delay)
	}
	for _, b := range datagrams {
		isFirst := isData(b) && word(b, 1)&(1<<26-1) == 1
		if !isFirst {
			s.Socket.Write(to, b)
		} else if s.lost.Swap(true) {
			b = bytes.Clone(b)
			time.AfterFunc(testRTT, func() { s.Socket.Write(to, b) })
		}
	}
}

func TestGosrtRepairsALossAfterASlowHandshake(t *testing.T) {
	const latency = 2 * time.Second
	socket := listenUDP(t, net.IPv4(127, 0, 0, 1))
	slow := &slowStartSocket{Socket: NewSocket(socket, nil), delay: latency + testRTT}
	server := serve(t, slow, nil, Config{IsSender: true, Latency: latency})
	cfg := gosrt.DefaultConfig()
	cfg.ConnectionTimeout, cfg.PeerIdleTimeout = proxytest.Timeout, proxytest.Timeout
	caller, err := gosrt.Dial("srt", socket.LocalAddr().String(), cfg)
	proxytest.Must(t, err)
	defer closeGosrt(t, caller)
	proxytest.Must(t, (<-server.conns).Send(t.Context(), frame(0)))
	got := make([]byte, maxPayload)
	if _, err := io.ReadFull(caller, got); err != nil || !bytes.HasPrefix(frame(0), got) {
		t.Errorf("the stream does not start with its first packet: %v", err)
	}
}

// closeGosrt closes a caller, and waits for its reader. That may be left sending an error which only Read receives.
func closeGosrt(t *testing.T, caller gosrt.Conn) {
	caller.Close()
	proxytest.WaitFor(t, "gosrt's reader ends", func() bool {
		caller.Read(make([]byte, maxPayload)) //nolint:errcheck // it is closed
		var stacks bytes.Buffer
		proxytest.Must(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
		return !bytes.Contains(stacks.Bytes(), []byte("gosrt.DialWithContext"))
	})
}

func TestSlowDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ids := newLink(testRTT, 0), make(chan string, 100)
		socket := l.socket()
		listener := NewListener(socket, zap.NewNop(), func(r *Request) {
			ids <- r.StreamID()
			time.Sleep(2 * time.Second)
			r.Reject(RejectStatus(403))
		})
		proxytest.Go(t, func(ctx context.Context) { listener.Run(ctx, nil) })
		_, err := dial(t, l.socket(), Call{Addr: socket.addr, StreamID: "read:cam1"}, testConfig)
		if err == nil || err.Error() != "SRT rejection 1403: forbidden" || len(ids) != 1 || <-ids != "read:cam1" {
			t.Errorf("got %v after %d requests", err, len(ids))
		}
	})
}

func TestPassphrases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(caller string, listener []string, want error) {
			t.Helper()
			l := newLink(testRTT, 0)
			socket := l.socket()
			serve(t, socket, nil, testConfig, listener...)
			if _, err := dial(t, l.socket(), Call{Addr: socket.addr, Passphrase: caller},
				testConfig); !errors.Is(err, want) {
				t.Errorf("%q at %q: got %v, want %v", caller, listener, err, want)
			}
		}
		f(testPassphrase, []string{testPassphrase}, nil)
		f("wrong passphrase", []string{testPassphrase}, RejectBadSecret)
		f("", []string{testPassphrase}, RejectUnsecure)
		f(testPassphrase, nil, RejectUnsecure)
	})
}

func TestTheLargerLatencyApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, wish := range []time.Duration{120 * time.Millisecond, time.Second} {
			l := newLink(testRTT, 0)
			socket := l.socket()
			server := serve(t, socket, nil, testConfig)
			c, err := dial(t, l.socket(), Call{Addr: socket.addr}, Config{IsSender: true, Latency: wish})
			proxytest.Must(t, err)
			a, b := c.Stats().Latency, (<-server.conns).Stats().Latency
			if want := max(wish, testConfig.Latency); a != want || b != want {
				t.Errorf("got %v and %v, want %v", a, b, want)
			}
		}
	})
}

func conclusion(id, cookie uint32) packet.CIFHandshake {
	h := newHandshake(packet.HSTYPE_CONCLUSION, id, 1, Route{})
	h.IsRequest, h.SynCookie, h.HasHS, h.SRTHS = true, cookie, true, newExtension(0)
	return h
}

func mustParse(t *testing.T, body []byte) *handshake {
	h, err := parseHandshake(body)
	proxytest.Must(t, err)
	return h
}

func TestUnsupportedCallers(t *testing.T) {
	f := func(want Rejection, edit func(*packet.CIFHandshake), extension ...byte) {
		t.Helper()
		h := conclusion(1, 0)
		edit(&h)
		if got := mustParse(t, append(encode(&h), extension...)).check(); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	f(0, func(h *packet.CIFHandshake) { h.SRTHS.SRTVersion = 0x010300 })
	f(rejectVersion, func(h *packet.CIFHandshake) { h.Version = 4 })
	f(rejectRogue, func(h *packet.CIFHandshake) { h.HasHS = false })
	f(rejectRogue, func(h *packet.CIFHandshake) { h.MaxTransmissionUnitSize = 76 })
	f(rejectMessageAPI, func(h *packet.CIFHandshake) { h.SRTHS.SRTFlags.STREAM = true })
	f(rejectCongestion, func(h *packet.CIFHandshake) { h.HasCongestionCtl, h.CongestionCtl = true, "file" })
	f(rejectFilter, func(*packet.CIFHandshake) {}, 0, 7, 0, 1, 0, 'c', 'e', 'f')
	f(rejectGroup, func(*packet.CIFHandshake) {}, 0, 8, 0, 1, 0, 0, 0, 0)
}

func TestHandshakeFloodKeepsNoState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(0, 0)
		socket, other := l.socket(), l.socket()
		server := serve(t, socket, nil, Config{IsSender: true, WriteTimeout: time.Second})
		viewer, err := dial(t, l.socket(), Call{Addr: socket.addr}, testConfig)
		proxytest.Must(t, err)
		from, stolen := <-server.conns, server.cookies.Get(proxytest.Addr(3).String())
		stop := proxytest.Go(t, func(ctx context.Context) {
			for id := uint32(1); ctx.Err() == nil; id++ {
				induction := newHandshake(packet.HSTYPE_INDUCTION, id, 1, Route{})
				shutdown := marshal(packet.PacketHeader{
					IsControlPacket: true, ControlType: packet.CTRLTYPE_SHUTDOWN, DestinationSocketId: viewer.peer.id,
				}, nil)
				other.Write(Route{Remote: socket.addr}, marshalHandshake(induction, 0, time.Now()), shutdown,
					marshalHandshake(conclusion(id, 0), 0, time.Now()), marshalHandshake(conclusion(id, stolen),
						0, time.Now()))
				time.Sleep(200 * time.Microsecond)
			}
		})
		transfer(t, from, viewer, 25, frameInterval)
		stop()
		server.mu.Lock()
		defer server.mu.Unlock()
		if n := len(server.byID) + len(server.byCaller) + server.pending; n != 2 || viewer.Stats().Lost > 0 {
			t.Errorf("%d entries for one viewer, which has %+v", n, viewer.Stats())
		}
		if response := <-other.inbox; len(response.b) > headerSize+handshakeSize {
			t.Errorf("the response has %d bytes", len(response.b))
		}
	})
}

func TestPendingCallersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(0, 0)
		socket, caller := l.socket(), l.socket()
		listener := NewListener(socket, zap.NewNop(), func(*Request) { <-t.Context().Done() })
		proxytest.Go(t, func(ctx context.Context) { listener.Run(ctx, nil) })
		for id := range uint32(maxPending + 1) {
			h := conclusion(id, listener.cookies.Get(caller.addr.String()))
			caller.Write(Route{Remote: socket.addr}, marshalHandshake(h, 0, time.Now()))
			synctest.Wait()
		}
		if len(caller.inbox) != 1 ||
			rejectionOf(mustParse(t, (<-caller.inbox).b[headerSize:]).HandshakeType) != rejectBacklog {
			t.Error("the last caller was not the only one to be rejected")
		}
	})
}

func listenUDP(t testing.TB, ip net.IP) *net.UDPConn {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: ip})
	proxytest.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// gosrt cannot take a socket. Here a second listener inherits that of the first, whose connection goes on. The
// socket is bound to all addresses, and must respond from the one that is called.
func TestInheritedSocket(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs udp.Divert")
	}
	socket, handedOver := listenUDP(t, nil), make(chan struct{})
	file, err := socket.File()
	proxytest.Must(t, err)
	inherited, err := net.FilePacketConn(file)
	proxytest.Must(t, errors.Join(err, file.Close()))
	t.Cleanup(func() { inherited.Close() })
	to := Call{Addr: netip.AddrPortFrom(netip.MustParseAddr(proxytest.Host()),
		socket.LocalAddr().(*net.UDPAddr).AddrPort().Port())}
	cfg := Config{Latency: time.Minute, IsImmediate: true, WriteTimeout: time.Minute}
	connect := func(s server) (caller, accepted *Conn) {
		c, err := dial(t, NewSocket(listenUDP(t, net.IPv4(127, 0, 0, 1)), nil), to, Config{IsSender: true})
		proxytest.Must(t, err)
		return c, <-s.conns
	}
	first := &divertWatcher{NewSocket(socket, nil), make(chan struct{})}
	oldCaller, oldConn := connect(serve(t, first, handedOver, cfg))
	close(handedOver)
	<-first.diverted
	newCaller, newConn := connect(serve(t, NewSocket(inherited.(*net.UDPConn), nil), nil, cfg))
	proxytest.Must(t, errors.Join(oldCaller.Send(t.Context(), frame(1)), newCaller.Send(t.Context(), frame(2))))
	if !bytes.Equal(receive(t, oldConn, frameSize), frame(1)) || !bytes.Equal(receive(t, newConn, frameSize),
		frame(2)) {
		t.Error("a frame is damaged")
	}
}

type divertWatcher struct {
	Socket
	diverted chan struct{}
}

func (w *divertWatcher) Divert(r Route) (Socket, error) {
	defer close(w.diverted)
	return w.Socket.Divert(r)
}

func FuzzHandshake(f *testing.F) {
	h := conclusion(1, 0)
	_, h.SRTKM, _ = newKeyring(testPassphrase, 16)
	h.HasKM, h.HasSID, h.StreamId = true, true, "read:cam"
	f.Add(encode(&h))
	f.Add(append(encode(&h), 0)) // panics in gosrt
	f.Fuzz(func(t *testing.T, body []byte) {
		h, err := parseHandshake(body)
		if err != nil {
			return
		}
		if _, why := (&Request{hello: h}).openKeys([]string{testPassphrase}); why == 0 {
			if p := h.peer(Route{}, Config{}); p.mtu < minMTU || p.mtu > maxMTU || p.window > window {
				t.Errorf("%+v", p)
			}
		}
	})
}

// libsrt advertises its key size in the induction, and repeats that setting in the conclusion whatever the key is.
func TestKeySizeOfTheListener(t *testing.T) {
	for _, c := range []struct{ listener, caller, want int }{{32, 0, 32}, {0, 0, 16}, {0, 32, 32}, {24, 16, 16}} {
		inBubble(t, fmt.Sprint(c), func(t *testing.T) {
			l := newLink(testRTT, 0)
			l.set(0, func(b []byte) bool {
				if isResponse := word(b, 3) != 0; isResponse && isControl(b, packet.CTRLTYPE_HANDSHAKE) {
					b[headerSize+5] = byte(c.listener / 8)
				}
				return true
			})
			from, to := l.connect(t, setup{testConfig, true, testPassphrase, c.caller})
			transfer(t, from, to, 1, frameInterval)
			if got := to.Stats().KeyBits; got != 8*c.want {
				t.Errorf("the key has %d bits", got)
			}
		})
	}
}

func TestCallerNamesABadResponse(t *testing.T) {
	f := func(want error, extension ...byte) {
		t.Helper()
		h := conclusion(1, 0)
		c := caller{request: h}
		c.request.HasKM = true
		if _, err := c.handleResponse(append(encode(&h), extension...)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	f(errMalformed, 0, 2, 0, 9)
	f(errMalformed, 0)
	f(RejectUnsecure, 0, 4, 0, 1, 3, 0, 0, 0) // the state of a listener's key instead of the key
	f(RejectBadSecret, 0, 4, 0, 1, 4, 0, 0, 0)
}

func TestResponseFromAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(0, 0)
		socket, alias := l.socket(), l.socket()
		l.sockets[alias.addr] = socket
		serve(t, socket, nil, testConfig)
		_, err := dial(t, l.socket(), Call{Addr: alias.addr}, testConfig)
		if err == nil || !strings.Contains(err.Error(), socket.addr.String()) {
			t.Error(err)
		}
	})
}

func TestPeerFlags(t *testing.T) {
	f := func(edit func(*packet.CIFHandshakeExtensionFlags), canDrop, repeatsNAKs bool) {
		t.Helper()
		h := conclusion(1, 0)
		edit(&h.SRTHS.SRTFlags)
		p := mustParse(t, encode(&h)).peer(Route{}, Config{IsSender: true})
		if p.canDrop != canDrop || p.repeatsNAKs != repeatsNAKs {
			t.Errorf("%+v gives %+v", h.SRTHS.SRTFlags, p)
		}
	}
	f(func(f *packet.CIFHandshakeExtensionFlags) { f.TLPKTDROP = false }, false, true)
	f(func(f *packet.CIFHandshakeExtensionFlags) { f.TSBPDRCV = false }, false, true)
	f(func(f *packet.CIFHandshakeExtensionFlags) { f.PERIODICNAK = false }, true, false)
}

func TestIgnoredHandshakesAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(0, 0)
		socket, other := l.socket(), l.socket()
		core, logs := observer.New(zap.InfoLevel)
		listener := NewListener(socket, zap.New(core), func(*Request) {})
		proxytest.Go(t, func(ctx context.Context) { listener.Run(ctx, nil) })
		wrongCookie := marshalHandshake(conclusion(1, 0), 0, time.Now())
		rendezvous := marshalHandshake(newHandshake(packet.HSTYPE_WAVEHAND, 1, 1, Route{}), 0, time.Now())
		for range 3 {
			other.Write(Route{Remote: socket.addr}, wrongCookie, rendezvous, wrongCookie[:30])
		}
		synctest.Wait()
		var got []string
		for _, entry := range logs.All() {
			got = append(got, fmt.Sprint(entry.ContextMap()["error"]))
		}
		want := []string{errCookie.Error(), errRendezvous.Error(), "malformed SRT handshake: it has 14 bytes"}
		if !slices.Equal(got, want) {
			t.Errorf("the log has %q", got)
		}
	})
}
