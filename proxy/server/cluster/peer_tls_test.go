package cluster

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// tlsNode builds an edge that accepts TLS, without running it.
func tlsNode(t *testing.T, name string, o Options, keys ...byte) *testNode {
	t.Helper()
	o.KeyFile = keyFile(t, keys...)
	n := nodeConfig{name: name, options: o}.build(t)
	n.PeerListeners()
	t.Cleanup(n.kill)
	return n
}

// A recordingConn keeps what is written to it.
type recordingConn struct {
	net.Conn
	wire bytes.Buffer
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.wire.Write(b)
	return c.Conn.Write(b)
}

// canConnect reports whether a message that from sends for the node named intended arrives at the listener of to.
func canConnect(t *testing.T, from, to *testNode, intended string) (ok bool) {
	t.Helper()
	const message = "a message in clear text"
	config := from.keyring.credentials.Load().tlsConfig(alpnRTSP)
	config.ServerName = newID(intended).String()
	synctest.Test(t, func(t *testing.T) {
		l := to.listen(alpnRTSP)
		near, far := net.Pipe()
		defer near.Close()
		wire := &recordingConn{Conn: near}
		go func() {
			to.acceptTLS(t.Context(), far)
			l.Close()
		}()
		go func() {
			if c, err := handshake(t.Context(), tls.Client(wire, config)); err == nil {
				io.WriteString(c, message) //nolint:errcheck // the other side compares it
				c.Close()
			}
		}()
		if c, err := l.Accept(); err == nil {
			got, _ := io.ReadAll(c)
			ok = string(got) == message
		}
		synctest.Wait()
		if bytes.Contains(wire.wire.Bytes(), []byte(message)) {
			t.Error("the message was not encrypted")
		}
	})
	return ok
}

func TestTLSNeedsKeyLabelAndName(t *testing.T) {
	a := tlsNode(t, "a", Options{}, 'k')
	f := func(what string, b *testNode, intended string, want bool) {
		t.Helper()
		if got := canConnect(t, a, b, intended); got != want {
			t.Errorf("%s: connected %v, want %v", what, got, want)
		}
	}
	f("the same cluster", tlsNode(t, "b", Options{}, 'k'), "b", true)
	f("another node at the address", tlsNode(t, "c", Options{}, 'k'), "b", false)
	f("another key", tlsNode(t, "b", Options{}, 'x'), "b", false)
	f("another label", tlsNode(t, "b", Options{Label: "other"}, 'k'), "b", false)
	f("a server that the client does not trust", tlsNode(t, "b", Options{}, 'x', 'k'), "b", false)
	if canConnect(t, tlsNode(t, "b", Options{}, 'x', 'k'), a, "a") {
		t.Error("a client that the server does not trust has connected")
	}
}

func TestTLSSurvivesKeyRotation(t *testing.T) {
	a, b := tlsNode(t, "a", Options{}, 'o'), tlsNode(t, "b", Options{}, 'o')
	for _, keys := range []string{"on", "no", "n"} {
		for _, n := range []*testNode{a, b} {
			writeKeys(t, n.opt.KeyFile, []byte(keys)...)
			proxytest.Must(t, n.Reload())
			if !canConnect(t, a, b, "b") || !canConnect(t, b, a, "a") {
				t.Errorf("no connection after %s got the keys %q", n.Name(), keys)
			}
		}
	}
	if canConnect(t, tlsNode(t, "c", Options{}, 'o'), a, "a") {
		t.Error("the removed key is still accepted")
	}
}

func TestTokenCoversLabel(t *testing.T) {
	current := tlsNode(t, "a", Options{}, 'k').PeerToken("/cam")
	if !tlsNode(t, "b", Options{}, 'k').VerifyPeerToken(current, "/cam") {
		t.Error("a node of the same cluster refuses the token")
	}
	if tlsNode(t, "c", Options{Label: "other"}, 'k').VerifyPeerToken(current, "/cam") {
		t.Error("a cluster with another label accepts the token")
	}
}

func TestSharingProblems(t *testing.T) {
	plain := []Service{{Proto: "rtsp", Port: 1}, {Proto: "http", Port: 2}}
	secure := []Service{{Proto: "rtsps", Port: 1}, {Proto: "https", Port: 2}}
	f := func(self *testNode, own []Service, peer feature, wantOwners int, wantProblem string) {
		t.Helper()
		proxytest.Must(t, self.SetServices(own))
		self.members.all["far"] = &member{Identity: Identity{
			Name: "far", ID: newID("far"), Role: Edge, Modes: self.self.Modes, Services: plain, features: peer,
		}}
		self.views.invalidate()
		owners := map[string]bool{}
		for _, key := range "abcdefghijklmnopqrstuvwxyz" {
			name, _ := self.Owner("cache:/" + string(key))
			owners[name] = true
		}
		problem, _ := errors.AsType[proxy.DegradedError](self.Ready())
		if len(owners) != wantOwners || !strings.Contains(cmp.Or(string(problem), "none"), wantProblem) {
			t.Errorf("owners %v and problem %q, want %d and %q", owners, problem, wantOwners, wantProblem)
		}
	}
	f(tlsNode(t, "a", Options{}, 'k'), secure, featureTLS, 2, "none")
	keyless := idleNode(t)
	upstreamOf(keyless, nil)
	f(keyless, plain, 0, 2, "set -cluster.key-file")
}
