package dtlssrtp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pion/dtls/v3/pkg/protocol"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// newPair returns a client and a server. The side that wrong names expects another certificate.
func newPair(t testing.TB, wrong int) (conns [2]*Conn) {
	var ids [3]*Identity
	for i := range ids {
		var err error
		ids[i], err = NewIdentity()
		proxytest.Must(t, err)
	}
	for i := range conns {
		expected := ids[1-i]
		if i == wrong {
			expected = ids[2]
		}
		peer, err := ParseFingerprint(expected.Fingerprint)
		proxytest.Must(t, err)
		conns[i] = NewConn(Config{
			Identity: ids[i], Peer: peer, IsClient: i == 0,
			Send: func(b []byte) { conns[1-i].Deliver(b) }, OnClose: func() {},
		})
		t.Cleanup(conns[i].Close)
	}
	return conns
}

func handshake(t testing.TB, conns [2]*Conn) (keys [2]*Keys, errs [2]error) {
	var wg sync.WaitGroup
	for i, c := range conns {
		wg.Go(func() { keys[i], errs[i] = c.Handshake(t.Context()) })
	}
	wg.Wait()
	return keys, errs
}

func TestCertificateMustMatchFingerprint(t *testing.T) {
	for side := range 2 {
		keys, errs := handshake(t, newPair(t, side))
		if keys[side] != nil || !errors.Is(errs[side], errWrongCertificate) {
			t.Errorf("side %d: %v", side, errs[side])
		}
	}
}

func TestCloseNotifiesThePeer(t *testing.T) {
	for side := range 2 {
		var isClosed atomic.Bool
		conns := newPair(t, -1)
		conns[1-side].cfg.OnClose = func() { isClosed.Store(true) }
		_, errs := handshake(t, conns)
		proxytest.Must(t, errors.Join(errs[:]...))
		conns[side].Close()
		proxytest.WaitFor(t, "the other side to close", isClosed.Load)
	}
}

func TestForgedAlertIsIgnored(t *testing.T) {
	conns := newPair(t, -1)
	isClosed := false
	conns[1].cfg.OnClose = func() { isClosed = true }
	_, errs := handshake(t, conns)
	proxytest.Must(t, errors.Join(errs[:]...))
	forged := bytes.Clone(conns[0].ownAlert)
	forged[len(forged)-1]++
	unencrypted := []byte{21, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 9, 0, 2, 1, 0}
	for _, alert := range [][]byte{forged, unencrypted, conns[1].ownAlert} {
		if conns[1].Deliver(alert); isClosed {
			t.Fatalf("%x has closed the connection", alert)
		}
	}
	if conns[0].Close(); !isClosed {
		t.Error("the peer's alert has not closed the connection")
	}
}

func TestLastFlightIsRepeated(t *testing.T) {
	conns := newPair(t, -1)
	var isServerDone atomic.Bool
	conns[1].cfg.Send = func(b []byte) {
		if isServerDone.Load() || protocol.ContentType(b[0]) != protocol.ContentTypeChangeCipherSpec {
			conns[0].Deliver(b)
		}
	}
	var server sync.WaitGroup
	defer server.Wait()
	server.Go(func() {
		if _, err := conns[1].Handshake(t.Context()); err != nil {
			t.Error(err)
		}
		isServerDone.Store(true)
	})
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	if _, err := conns[0].Handshake(ctx); err != nil || !isServerDone.Load() {
		t.Errorf("error: %v; a flight was lost: %v", err, isServerDone.Load())
	}
}

func packet(ssrc uint32, seq uint16) []byte {
	b := binary.BigEndian.AppendUint16(append(make([]byte, 0, 64), 0x80, 96), seq)
	return append(binary.BigEndian.AppendUint32(append(b, 0, 0, 0, 0), 0x01020300+ssrc), "payload"...)
}

func TestKeys(t *testing.T) {
	keys, errs := handshake(t, newPair(t, -1))
	proxytest.Must(t, errors.Join(errs[:]...))
	var sent [][]byte
	for i := range 70000 {
		sent = append(sent, keys[0].Encrypt(packet(0, uint16(i))))
		if plain := keys[1].Decrypt(nil, sent[i]); i%1000 == 0 && !bytes.Equal(plain, packet(0, uint16(i))) {
			t.Fatalf("packet %d is %x", i, plain)
		}
	}
	for _, i := range []int{69999, 65536, 65535, 70000 - 1<<14} {
		if pkt := packet(0, uint16(i)); !bytes.Equal(keys[0].EncryptRTP(pkt[:12:12], pkt[12:], int64(i)), sent[i]) {
			t.Errorf("EncryptRTP differs from pion/srtp for packet %d", i)
		}
		if !bytes.Equal(keys[0].Encrypt(packet(0, uint16(i))), sent[i]) {
			t.Errorf("the retransmission of packet %d differs", i)
		}
	}
	forged := keys[0].Encrypt(packet(1, 0))
	if forged[13]++; keys[1].Decrypt(nil, forged) != nil || keys[1].Decrypt(nil, sent[69999]) != nil {
		t.Error("a forged or replayed packet was accepted")
	}
	for ssrc := uint32(1); ssrc < 2*maxSources; ssrc++ {
		if ok := keys[1].Decrypt(nil, keys[0].Encrypt(packet(ssrc, 1))) != nil; ok != (ssrc < maxSources) {
			t.Errorf("SSRC %d accepted: %v", ssrc, ok)
		}
	}
}

func TestInputIsBounded(t *testing.T) {
	c := NewConn(Config{})
	for range 1000 {
		c.Deliver(make([]byte, 1000))
	}
	if n := c.input.Count(); n != maxInput/1000 {
		t.Errorf("%d datagrams are buffered", n)
	}
}

func FuzzInput(f *testing.F) {
	conns := newPair(f, -1)
	keys, _ := handshake(f, conns)
	f.Add(conns[1].ownAlert)
	f.Add(conns[0].lastFlight)
	f.Add(packet(1, 1))
	f.Add([]byte("sha-256 00:01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if fp, err := ParseFingerprint(string(b)); err == nil && fp.verify([][]byte{b}, nil) == nil {
			t.Error("a certificate was accepted")
		}
		if keys[1].Decrypt(nil, b) != nil {
			t.Error("a packet was accepted")
		}
		if _, isClosed := (&Conn{alerts: conns[1].alerts}).receive(b); isClosed {
			t.Error("an alert was accepted")
		}
	})
}
