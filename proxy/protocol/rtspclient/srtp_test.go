package rtspclient

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"github.com/pion/srtp/v3"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
)

// With a server that uses SRTP inside RTSPS, the client decrypts media and the server decrypts the client's reports.
func TestEncryptedMedia(t *testing.T) {
	t.Parallel()
	cert := proxytest.Certificate(t)
	l := newRealServer(t, func(l *realServer) {
		l.server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{cert}}
	})
	pool := x509.NewCertPool()
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	proxytest.Must(t, err)
	pool.AddCert(leaf)
	keys := make(chan struct{}, 100)
	v := mustOpen(t, Options{URL: "rtsps://" + l.addr + "/cam",
		TLS: &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"}, OnPacket: func(track int, pkt []byte) {
			if track == 0 && rtp.H264.IsKey(rtp.Payload(pkt)) {
				select {
				case keys <- struct{}{}:
				default:
				}
			}
		}})
	if !v.tracks[0].media.Encrypted() {
		t.Fatal("the server does not encrypt")
	}
	v.reportInterval = v.opts.Timeout / 1000
	startRun(t, v)
	for range 3 {
		<-keys
	}
	proxytest.WaitFor(t, "a report that can be read", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.reports) > 0
	})
}

var (
	offeredKey  = []byte("0123456789abcdefghijklmnopqrst")
	inlineKey   = base64.StdEncoding.EncodeToString(offeredKey)
	cryptoValue = "1 AES_CM_128_HMAC_SHA1_80 inline:" + inlineKey + "|2^31"
)

func senderContext(t *testing.T, key []byte) *srtp.Context {
	c, err := newSRTPContext(key)
	proxytest.Must(t, err)
	return c
}

func TestOfferedKey(t *testing.T) {
	sealed := func(key []byte, seqs ...uint16) (b []byte) {
		sender := senderContext(t, key)
		for _, seq := range seqs {
			pkt, err := sender.EncryptRTP(nil, packet(seq), nil)
			proxytest.Must(t, err)
			b = append(b, frame(0, pkt)...)
		}
		return b
	}
	f := func(name, profile, crypto string, sent []byte, want ...uint16) {
		t.Helper()
		s, config := newScriptedTLSServer(t, afterPlay(sent))
		s.sdp = strings.Replace(oneVideo, "RTP/AVP", profile, 1) + "a=crypto:" + crypto + "\r\n"
		got := make(chan []byte, 10)
		v := mustOpen(t, Options{URL: "rtsps://" + s.addr + "/cam", TLS: config, OnPacket: func(_ int, pkt []byte) {
			got <- bytes.Clone(pkt)
		}})
		startRun(t, v)
		for _, seq := range want {
			if pkt := <-got; !bytes.Equal(pkt, packet(seq)) {
				t.Fatalf("%s: got %x, want %x", name, pkt, packet(seq))
			}
		}
		if bytes.Contains(v.SDP().ForViewers(), []byte(inlineKey)) {
			t.Errorf("%s: viewers get the key", name)
		}
	}
	otherKey := bytes.ToUpper(offeredKey)
	f("rollover", "RTP/AVP", cryptoValue, sealed(offeredKey, 65534, 0, 65535, 1), 65534, 0, 65535, 1)
	f("secure profile", "RTP/SAVP", cryptoValue, sealed(offeredKey, 1, 2), 1, 2)
	f("plain media", "RTP/AVP", cryptoValue, frames(1, 2), 1, 2)
	f("plain media, short key", "RTP/AVP", "1 AES_CM_128_HMAC_SHA1_80 inline:AAAA", frames(1, 2), 1, 2)
	f("plain media, unknown suite", "RTP/AVP", "1 F8_128_HMAC_SHA1_80 inline:"+inlineKey, frames(1, 2), 1, 2)
	f("after authentication", "RTP/AVP", cryptoValue,
		slices.Concat(frames(1), sealed(offeredKey, 2), frames(3), sealed(otherKey, 4), sealed(offeredKey, 5)), 1, 2, 5)
}

// cipherFor returns the cipher of a track with an a=crypto value, or nil.
func cipherFor(index int, crypto string) *srtpCipher {
	s, err := sdp.Parse([]byte(oneVideo + "a=crypto:" + crypto))
	if err != nil {
		return nil
	}
	return offeredCipher(&track{index: index, media: s.Media[0]}, 9)
}

func TestOfferedKeyProtectsRTCP(t *testing.T) {
	report, camera := appendReport(nil, 9, nil), senderContext(t, offeredKey)
	sealed, err := camera.EncryptRTCP(nil, appendReport(nil, 7, nil), nil)
	proxytest.Must(t, err)
	var sent [2][]byte
	for i := range sent {
		c := cipherFor(i, cryptoValue)
		out, _ := c.encryptRTCP(bytes.Clone(report), 0)
		if !bytes.Equal(out, report) || !bytes.Equal(c.decryptRTCP(report), report) {
			t.Error("the reports of a plain session have changed")
		}
		if c.decryptRTCP(sealed[:len(sealed)-6]) != nil {
			t.Error("SRTCP with a short tag passes as plain RTCP")
		}
		if !bytes.Equal(c.decryptRTCP(sealed), appendReport(nil, 7, nil)) || c.decryptRTCP(report) != nil {
			t.Error("want only the authentic report")
		}
		sent[i], _ = c.encryptRTCP(bytes.Clone(report), 0)
		if got, err := camera.DecryptRTCP(nil, sent[i], nil); !bytes.Equal(got, report) {
			t.Errorf("the camera reads %x: %v", got, err)
		}
	}
	if bytes.Equal(sent[0], sent[1]) {
		t.Error("two tracks use the same keystream")
	}
}

func FuzzOfferedKey(f *testing.F) {
	f.Add(cryptoValue, packet(1))
	f.Add(cryptoValue, []byte{0x80})
	f.Fuzz(func(_ *testing.T, crypto string, pkt []byte) {
		if c := cipherFor(0, crypto); c != nil {
			c.decryptRTP(pkt)
			c.decryptRTCP(pkt)
		}
	})
}
