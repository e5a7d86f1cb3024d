package cluster

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"weir/proxy/proxytest"
)

func TestParseKeys(t *testing.T) {
	f := func(text string, want ...string) {
		t.Helper()
		keys, err := parseKeys([]byte(text))
		var got []string
		for _, k := range keys {
			got = append(got, string(k))
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("parseKeys(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
	k16, k24, k32 := "0123456789abcdef", "0123456789abcdef01234567", "0123456789abcdef0123456789abcdef"
	b64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	f(hex.EncodeToString([]byte(k16)), k16)
	f(strings.ToUpper(hex.EncodeToString([]byte(k24)))+"\n", k24)
	f(b64(k32)+"\r\n\n# old\n  "+strings.TrimRight(b64(k16), "=")+"  \n"+b64(k24), k32, k16, k24)

	bad := func(text string) {
		t.Helper()
		_, err := parseKeys([]byte(text))
		if err == nil {
			t.Errorf("parseKeys(%q) succeeded", text)
		} else if s := strings.TrimSpace(text); s != "" && strings.Contains(err.Error(), s) {
			t.Errorf("the error reveals the key: %v", err)
		}
	}
	bad("")
	bad("# nothing\n")
	bad("secret")
	bad(b64(k32 + "x"))
	bad(hex.EncodeToString([]byte(k16)) + "\n" + b64(k16))
	var many strings.Builder
	for i := range maxKeys + 1 {
		fmt.Fprintf(&many, "%032x\n", i)
	}
	bad(many.String())
}

// From any initial ring, installKeys produces exactly the given keys, with the first as the primary.
func TestInstallKeys(t *testing.T) {
	key := func(b byte) []byte { return bytes.Repeat([]byte{b}, 16) }
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var was, is [][]byte
		for _, b := range rng.Perm(6)[:1+rng.IntN(4)] {
			was = append(was, key(byte(b)))
		}
		for _, b := range rng.Perm(6)[:1+rng.IntN(4)] {
			is = append(is, key(byte(b)))
		}
		ring, err := memberlist.NewKeyring(was, was[0])
		if err != nil {
			t.Fatal(err)
		}
		if err := installKeys(ring, is); err != nil {
			t.Fatalf("install(%v) on %v: %v", is, was, err)
		}
		got := ring.GetKeys()
		if !bytes.Equal(got[0], is[0]) || len(got) != len(is) {
			t.Errorf("install(%v) on %v = %v", is, was, got)
		}
		for _, k := range is {
			if !slices.ContainsFunc(got, func(x []byte) bool { return bytes.Equal(x, k) }) {
				t.Errorf("install(%v) on %v = %v", is, was, got)
			}
		}
	}
}

// This test is for the race detector: keys are read while they are replaced.
func TestInstallKeysWhileInUse(t *testing.T) {
	a, b, c := bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 16), bytes.Repeat([]byte{3}, 16)
	ring, err := memberlist.NewKeyring([][]byte{a, b, c}, a)
	if err != nil {
		t.Fatal(err)
	}
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			for _, k := range ring.GetKeys() {
				if len(k) != 16 {
					t.Error("half a key")
				}
			}
			select {
			case <-stop:
				return
			default:
			}
		}
	}()
	for range 200 {
		for _, keys := range [][][]byte{{a, c}, {a, b, c}, {b, c}, {c}, {a, b, c}} {
			if err := installKeys(ring, keys); err != nil {
				t.Error(err)
			}
		}
	}
	close(stop)
	<-done
}

// A node with a wrong or missing key neither sees the cluster nor is seen by it.
func TestWrongKeyStaysOut(t *testing.T) {
	t.Parallel()
	f := func(name string, in, out []byte) {
		t.Helper()
		keys := func(k []byte) Options {
			if k == nil {
				return Options{}
			}
			return Options{KeyFile: keyFile(t, k...)}
		}
		a := nodeConfig{name: "a", options: keys(in)}.build(t).run()
		b := nodeConfig{name: "b", join: []*testNode{a}, options: keys(in)}.build(t).run()
		waitForMembership(t, a, b)
		a.Tell("t", []byte("secret"), time.Minute)
		waitForMessages(t, b, "t", "a=secret")
		outsider := nodeConfig{name: "alien", join: []*testNode{a, b}, options: keys(out)}.build(t).run()
		outsider.Tell("t", []byte("forged"), time.Minute)
		proxytest.WaitFor(t, "the outsider has tried to join", func() bool {
			return a.transport.traffic.tcpIn.Load() > 0 && outsider.transport.traffic.tcpOut.Load() > 1000
		})
		a.Tell("t", []byte("more"), time.Minute)
		waitForMessages(t, b, "t", "a=more")
		for _, p := range []*testNode{a, b} {
			if got := p.alive(); !slices.Equal(got, []string{"a", "b"}) {
				t.Errorf("%s: %s sees %v", name, p.self.Name, got)
			}
		}
		if got := outsider.alive(); !slices.Equal(got, []string{"alien"}) || outsider.messages("t") != "" {
			t.Errorf("%s: the outsider sees %v and received %q", name, got, outsider.messages("t"))
		}
		for _, p := range []*testNode{outsider, b, a} {
			p.leaveAndWait()
		}
	}
	f("another key", []byte{'k'}, []byte{'x'})
	f("no key", []byte{'k'}, nil)
	f("a key where there are none", nil, []byte{'x'})
}

// A three-step key rotation, one node at a time, loses no message and no member. Afterward the old key is useless.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	var all []*testNode
	var files []string
	for i, name := range []string{"a", "b", "c"} {
		files = append(files, keyFile(t, 'o'))
		all = append(all,
			nodeConfig{name: name, join: all[:min(i, 1)], options: Options{KeyFile: files[i]}}.build(t).run())
	}
	waitForMembership(t, all...)
	since := all[0].node("c").Since
	n := 0
	for _, step := range []string{"on", "no", "n"} {
		for i, p := range all {
			writeKeys(t, files[i], []byte(step)...)
			if err := p.Reload(); err != nil {
				t.Fatal(err)
			}
			for j, publisher := range all { // also in the middle of a step
				n++
				body := fmt.Sprint(n)
				publisher.Tell("t"+publisher.self.Name, []byte(body), time.Minute)
				for k, p := range all {
					if k != j {
						waitForMessages(t, p, "t"+publisher.self.Name, publisher.self.Name+"="+body)
					}
				}
			}
		}
	}
	if now := all[0].node("c").Since; !now.Equal(since) {
		t.Error("a node was declared dead during the rotation")
	}
	old := nodeConfig{name: "old", join: all, options: Options{KeyFile: keyFile(t, 'o')}}.build(t).run()
	current := nodeConfig{name: "young", join: all, options: Options{KeyFile: keyFile(t, 'n')}}.build(t).run()
	waitForMembership(t, append(all, current)...)
	if got := old.alive(); !slices.Equal(got, []string{"old"}) {
		t.Errorf("a node with only the old key sees %v", got)
	}
}

// The key file is reloaded when it changes, an invalid file keeps the previous keys, and other nodes see the
// fingerprints.
func TestKeysAreWatched(t *testing.T) {
	t.Parallel()
	file := keyFile(t, 'o')
	a := nodeConfig{name: "a", options: Options{KeyFile: file}}.build(t).run()
	b := nodeConfig{name: "b", join: []*testNode{a}, options: Options{KeyFile: keyFile(t, 'o')}}.build(t).run()
	waitForMembership(t, a, b)
	shown := func(p *testNode, node string) []string {
		for _, n := range p.Status().(status).Nodes {
			if n.Name == node {
				return n.Keys
			}
		}
		return nil
	}
	writeKeys(t, file, 'o', 'n')
	proxytest.WaitFor(t, "the new key announced", func() bool { return len(shown(b, "a")) == 2 })
	if err := os.WriteFile(file, []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := a.Reload(); err == nil {
		t.Error("a file without keys was accepted")
	}
	if got := len(a.keyring.ring.GetKeys()); got != 2 {
		t.Errorf("%d keys after a bad file, want 2", got)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := a.Reload(); err == nil || !strings.Contains(err.Error(), "-cluster.key-file") {
		t.Errorf("without a file: %v", err)
	}
	a.Tell("t", []byte("x"), time.Minute)
	waitForMessages(t, b, "t", "a=x")
}

func TestKeysInAnyTextEncoding(t *testing.T) {
	for as, text := range proxytest.TextEncodings(
		"# keys\n" + strings.Repeat("0a", 32) + "\n" + strings.Repeat("0b", 16) + "\n") {
		keys, err := parseKeys(text)
		if err != nil || len(keys) != 2 || len(keys[0]) != 32 || len(keys[1]) != 16 {
			t.Errorf("%s: %x, %v", as, keys, err)
		}
	}
}
