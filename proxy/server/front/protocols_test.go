package front

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// withProtocol enables one listener of the protocol "toy".
func withProtocol(spec proxy.ListenerSpec, server proxy.ProtocolServer) func(*Config) {
	spec.Name, spec.Protocol = "toy", "toy"
	return func(c *Config) {
		c.Protocols = []*ProtocolListener{{spec, "127.0.0.1:0"}}
		c.Servers = map[string]proxy.ProtocolServer{"toy": server}
	}
}

func TestProtocolGetsTLSAndTheProxiedAddress(t *testing.T) {
	useTLS, clientTLS := tlsFixture(t)
	serve := func(_ context.Context, c *proxy.ClientConn) {
		fmt.Fprint(c, c.Client.Protocol, " ", c.Client.Addr, " ", c.Client.Secure, " ", c.TCP() == nil)
	}
	d := startFront(t, fakeHandler{}, useTLS,
		withProtocol(proxy.ListenerSpec{TLS: true}, proxy.ProtocolServer{ServeConn: serve}),
		func(c *Config) { c.ProxyProtocol = Prefixes{netip.MustParsePrefix("127.0.0.0/8")} })
	c := d.client(t, socketDialer(d.ports[0].listener))
	c.send("PROXY TCP4 192.0.2.1 192.0.2.2 4000 1936\r\n")
	if got, _ := io.ReadAll(tls.Client(c.Conn, clientTLS)); string(got) != "toy 192.0.2.1:4000 true true" {
		t.Errorf("the server saw %q", got)
	}
	proxytest.WaitFor(t, "the connection is released", func() bool { return d.gate.Count().Leaves == 1 })
}

func TestProtocolConnectionsTimeOutAndDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		serve := func(_ context.Context, c *proxy.ClientConn) {
			if _, err := c.Read(make([]byte, 1)); err == nil && c.SetDeadline(time.Time{}) == nil {
				io.Copy(io.Discard, c) //nolint:errcheck // until the front closes it
			}
		}
		d := newTestFront(t, fakeHandler{}, withProtocol(proxy.ListenerSpec{}, proxy.ProtocolServer{ServeConn: serve}))
		pipeDialer(d.rtsp)
		pipeDialer(d.http)
		dial := pipeDialer(d.ports[0].listener)
		d.start(t)
		began, silent, viewer := time.Now(), d.client(t, dial), d.client(t, dial)
		viewer.send("x")
		if silent.readUntilClosed(); time.Since(began) != d.cfg.RequestTimeout {
			t.Errorf("a silent client was closed after %v, want the request timeout", time.Since(began))
		}
		began = time.Now()
		d.stop()
		if viewer.readUntilClosed(); time.Since(began) != d.cfg.DrainTimeout*9/10 {
			t.Errorf("a viewer was closed after %v, want the last tenth of the drain", time.Since(began))
		}
	})
}

// startUDPProtocol returns a front with a UDP listener, and that listener as its server sees it.
func startUDPProtocol(t *testing.T) (*testFront, *proxy.PacketListener) {
	got := make(chan *proxy.PacketListener, 1)
	serve := func(ctx context.Context, l *proxy.PacketListener) { got <- l; <-ctx.Done() }
	d := startFront(t, fakeHandler{},
		withProtocol(proxy.ListenerSpec{UDP: true}, proxy.ProtocolServer{ServePackets: serve}),
		func(c *Config) { c.DrainTimeout = time.Hour })
	return d, <-got
}

func TestUDPSessionsDelayTheDrain(t *testing.T) {
	d, l := startUDPProtocol(t)
	ctx, leave, err := l.Accept(proxytest.Addr(1))
	proxytest.Must(t, err)
	d.stop()
	proxytest.WaitFor(t, "new sessions are refused", func() bool {
		_, leave, err := l.Accept(proxytest.Addr(2))
		if err == nil {
			leave()
		}
		return proxytest.ReasonOf(err) == proxy.Draining
	})
	if _, err := l.WriteTo([]byte("x"), d.Addr("toy")); err != nil || ctx.Err() != nil {
		t.Errorf("during the drain, the socket returns %v and the session %v", err, ctx.Err())
	}
	leave()
	<-d.done
	if n := d.gate.Count(); n.Accepts != n.Leaves {
		t.Errorf("admission control counted %+v", n)
	}
}

func TestUDPSessionsOutliveAnUpgrade(t *testing.T) {
	d, l := startUDPProtocol(t)
	ctx, leave, err := l.Accept(proxytest.Addr(1))
	proxytest.Must(t, err)
	d.HandOver()
	proxytest.WaitFor(t, "the port is released before the drain", func() bool { return proxy.IsClosed(l.HandedOver) })
	d.stop()
	if ctx.Err() != nil {
		t.Error("the session has ended")
	}
	leave()
	<-d.done
	if _, err := l.WriteTo([]byte("x"), d.Addr("toy")); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the socket is still open: %v", err)
	}
}

func TestDeclaredListenersAreValidated(t *testing.T) {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	o := Flags(fs)
	o.Declare(fs, []proxy.ListenerSpec{{Name: "toy"}, {Name: "toys", TLS: true}})
	proxytest.Must(t, o.Validate())
	proxytest.Must(t, fs.Parse([]string{"-toy", "1935", "-toys", ":1936"}))
	for _, want := range []string{
		"-toy 1935: missing colon before the port; write :1935", "-tls.cert is empty: -toys needs it",
	} {
		if err := o.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
