package splitter_test

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/format/wire"
)

// A scriptedOrigin is a minimal RTSP server for interleaved media, whose responses a test can replace.
type scriptedOrigin struct {
	url      string
	sdp      string
	override func(req *wire.Request) []byte // optional; a non-nil result replaces the default response
	play     func(c net.Conn)               // optional; writes media after the PLAY response
	greeting string                         // written before the first request
	hangUp   bool                           // close after the greeting

	mu    sync.Mutex
	conns []net.Conn
	wg    sync.WaitGroup
}

const videoSDP = "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n" +
	"m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=fmtp:96 packetization-mode=1\r\na=control:0\r\n"

// start serves on a loopback port until the test ends.
func (l *scriptedOrigin) start(t testing.TB) *scriptedOrigin {
	t.Helper()
	if l.sdp == "" {
		l.sdp = videoSDP
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.url = "rtsp://" + ln.Addr().String()
	l.wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			l.mu.Lock()
			l.conns = append(l.conns, c)
			l.mu.Unlock()
			l.wg.Go(func() { l.serve(c) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		l.mu.Lock()
		for _, c := range l.conns {
			c.Close()
		}
		l.mu.Unlock()
		l.wg.Wait()
	})
	return l
}

func (l *scriptedOrigin) serve(c net.Conn) {
	defer c.Close()
	if l.greeting != "" { // on a pipe, even an empty write blocks
		c.Write([]byte(l.greeting)) //nolint:errcheck // the edge may have disconnected
	}
	if l.hangUp {
		return
	}
	r := wire.NewReader(bufio.NewReader(c))
	for {
		m, err := r.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		var b []byte
		if l.override != nil {
			b = l.override(req)
		}
		if b == nil {
			b = l.defaultResponse(req)
		}
		if _, err := c.Write(b); err != nil {
			return
		}
		if req.Method == "PLAY" && l.play != nil {
			l.wg.Go(func() { l.play(c) })
		}
	}
}

// defaultResponse returns a valid response to req.
func (l *scriptedOrigin) defaultResponse(req *wire.Request) []byte {
	head := "RTSP/1.0 200 OK\r\nCSeq: " + req.Header.Get("CSeq") + "\r\n"
	switch req.Method {
	case "OPTIONS":
		head += "Public: DESCRIBE, SETUP, PLAY, TEARDOWN\r\n"
	case "DESCRIBE":
		return fmt.Appendf(nil, "%sContent-Base: %s/\r\nContent-Type: application/sdp\r\nContent-Length: %d\r\n\r\n%s",
			head, req.URL, len(l.sdp), l.sdp)
	case "SETUP":
		head += "Session: 1\r\nTransport: RTP/AVP/TCP;unicast;interleaved=" + requestedChannels(req) + "\r\n"
	default:
		head += "Session: 1\r\n"
	}
	return []byte(head + "\r\n")
}

func requestedChannels(req *wire.Request) string {
	_, ch, _ := strings.Cut(req.Header.Get("Transport"), "interleaved=")
	ch, _, _ = strings.Cut(ch, ";")
	return ch
}

// respondTo returns an override that responds to method with the given text, in which CSEQ stands for the CSeq.
func respondTo(method, what string) func(*wire.Request) []byte {
	return func(req *wire.Request) []byte {
		if req.Method != method {
			return nil
		}
		return []byte(strings.ReplaceAll(what, "CSEQ", req.Header.Get("CSeq")))
	}
}

// interleavedRTP returns an interleaved frame with one RTP packet, whose marker bit is set.
func interleavedRTP(channel, payloadType byte, seq uint16, payload []byte) []byte {
	b := []byte{'$', channel}
	b = binary.BigEndian.AppendUint16(b, uint16(12+len(payload)))
	b = append(b, 0x80, 0x80|payloadType)
	b = binary.BigEndian.AppendUint16(b, seq)
	b = binary.BigEndian.AppendUint32(b, uint32(seq)*3600)
	b = binary.BigEndian.AppendUint32(b, 42)
	return append(b, payload...)
}

// writeAt25Hz returns a play function that writes the results of next until the connection fails.
func writeAt25Hz(next func(n uint16) []byte) func(net.Conn) {
	return func(c net.Conn) {
		tick := time.NewTicker(40 * time.Millisecond)
		defer tick.Stop()
		for n := uint16(0); ; n++ {
			if _, err := c.Write(next(n)); err != nil {
				return
			}
			<-tick.C
		}
	}
}

// selfSignedTLS returns a server configuration with a new certificate, and a client configuration that trusts it.
func selfSignedTLS(t testing.TB) (server, client *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		DNSNames:    []string{"camera.example"},
		IsCA:        true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(cert)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}},
		&tls.Config{RootCAs: pool, ServerName: "127.0.0.1"}
}

// untimedDials is an upstream that ignores the pull's timeout while it connects. A short timeout then expires only
// while the pull waits for a response, even if the process pauses.
type untimedDials struct{ *origin.Balancer }

func (u untimedDials) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	return u.Balancer.DialRTSP(context.WithoutCancel(ctx), w)
}
