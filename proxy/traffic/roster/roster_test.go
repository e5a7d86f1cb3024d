package roster

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Package admission tests rosters together with their connections.

func newPeer(name string) *peer { return &peer{name: name, claims: claimSet{}} }

// link returns a function that delivers the pending update of one roster to another.
func link(from, to *Roster) (deliver func()) {
	s, p := from.addSubscriber(), newPeer(from.cfg.Name)
	return func() {
		u, _ := from.takeUpdate(s)
		to.applyUpdate(p, u)
	}
}

// In whatever order updates arrive, each viewer ends up with one holder, and all edges agree.
func TestClaimsConverge(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		var all []*Roster
		var links []func()
		for i := range 4 {
			r := New(Config{Name: fmt.Sprint(i)})
			for _, other := range all {
				links = append(links, link(r, other), link(other, r))
			}
			all = append(all, r)
		}
		for range 200 {
			all[random.IntN(4)].Claim(Viewer{ID: ID(random.IntN(6)), Stream: 7}, 0)
			all[random.IntN(4)].Release(ID(random.IntN(6)), true)
			links[random.IntN(len(links))]()
		}
		for i := range 3 * len(links) {
			links[i%len(links)]()
		}
		claims := 0
		for _, r := range all {
			claims += len(r.own)
			r.expireOrphans(0)
		}
		for _, r := range all {
			if r.Len() != claims || r.Count(7) != claims {
				t.Fatalf("seed %d: %d viewers, %d of the stream, and %d claims", seed, r.Len(), r.Count(7), claims)
			}
		}
	}
}

func TestRosterIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p := New(Config{}), newPeer("b")
		s := r.addSubscriber()
		for id := range ID(maxQueued/changeSize + 10) {
			r.Claim(Viewer{ID: id}, 0)
		}
		if u, _ := r.takeUpdate(s); u != nil || len(s.next.Changes) > maxQueued/changeSize {
			t.Errorf("%d changes are queued", len(s.next.Changes))
		}
		u := &update{Room: 1 << 24, Profile: &profile{URLs: URLs{"http://b"}}, Orphans: []orphan{{Viewer{ID: 1 << 40}, 0}}}
		for id := range ID(maxViewers + 10) {
			u.Changes = append(u.Changes, change{Viewer: Viewer{ID: id}, Version: 1})
		}
		r.applyUpdate(p, u)
		for range maxUnconfirmed + 10 {
			r.Choose(&proxy.Viewer{Protocol: "http"})
		}
		if r.Len() != maxViewers || len(p.unconfirmed) != maxUnconfirmed {
			t.Errorf("%d viewers, %d redirects", r.Len(), len(p.unconfirmed))
		}
	})
}

func FuzzUpdate(f *testing.F) {
	var seed bytes.Buffer
	proxytest.Must(f, gob.NewEncoder(&seed).Encode(update{
		Room: 1, Changes: []change{{Viewer{1, 2, 3, false}, 1, false}, {Viewer{ID: 1}, 0, true}}, Orphans: []orphan{{}},
	}))
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		r, p, u := New(Config{}), newPeer("b"), &update{}
		gob.NewDecoder(bytes.NewReader(b)).Decode(u) //nolint:errcheck // a partial update is as good
		r.applyUpdate(p, u)
		r.removePeer(p)
		if len(r.viewers) != len(r.orphans) {
			t.Errorf("%d viewers without a holder, but %d orphans", len(r.viewers), len(r.orphans))
		}
	})
}

func TestURLs(t *testing.T) {
	for value, want := range map[string]string{
		"https://b/":              "https://b rtsp://b:8554",
		"HTTP://[::1]:80/tv/":     "http://[::1]:80/tv rtsp://[::1]:8554",
		"https://b, rtsp://c:554": "https://b rtsp://c:554",
		"b.example.com":           "must be an http",
		"rtmp://b":                "must be an http",
		"http://:80":              "must be an http",
		"http://b:99999":          "the port",
		"http://ann:secret@b":     "must have no user",
		"http://b?a":              "must have no user",
		"http://0.0.0.0":          "must have a host",
		"rtsp://b/tv":             "an RTSP URL",
		"http://b,http://c":       "there are two",
	} {
		var urls URLs
		err := urls.Set(value)
		got := strings.Join(urls.WithListener("rtsp", &net.TCPAddr{Port: 8554}), " ")
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", value, got, want)
		}
	}
}

// locationAt returns where an edge at http://a sends v, if the only other edge has the given URL.
func locationAt(base string, v *proxy.Viewer) (location string, other *Roster) {
	a, b := New(Config{Name: "a"}), New(Config{Name: "b"})
	a.SetURLs(URLs{"http://a"})
	b.SetURLs(URLs{base})
	b.SetRoom(1)
	link(b, a)()
	return a.Location(a.Choose(v), v, ""), b
}

func TestLocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := func(base, target string, isSecure bool, want string) {
			t.Helper()
			if got, _ := locationAt(base, &proxy.Viewer{Protocol: "http", Target: target, Secure: isSecure}); got != want {
				t.Errorf("%s at %s: %q, want %q", target, base, got, want)
			}
		}
		f("https://b/tv", "/a%2Fb?weir-hop=1&token=x", false, "https://b/tv/a%2Fb?token=x&weir-hop=946684800")
		f("http://b", "http://other.example/a", false, "http://b/a?weir-hop=946684800")
		f("http://b", "//other.example/a", false, "http://b//other.example/a?weir-hop=946684800")
		f("http://b", "*", false, "")
		f("http://b", "/a", true, "")
		f("rtsp://b", "/a", false, "")
		f("http://a", "/a", false, "")
	})
}

func TestSiteIsSigned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &proxy.Viewer{Addr: proxytest.Addr(1), Protocol: "http", Target: "/a", Site: "https://tv.example"}
		location, b := locationAt("http://b", v)
		u, _ := url.Parse(location)
		v.Target = u.RequestURI()
		forged, stolen := *v, *v
		forged.Target, stolen.Addr = strings.Replace(v.Target, ".a", ".b", 1), proxytest.Addr(2)
		if b.SiteOf(v) != v.Site || b.SiteOf(&forged) != "" || b.SiteOf(&stolen) != "" {
			t.Errorf("sites: %q, forged %q, stolen %q", b.SiteOf(v), b.SiteOf(&forged), b.SiteOf(&stolen))
		}
	})
}

func TestLastingDifferencesRaiseAlerts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p := New(Config{Name: "a"}), newPeer("b")
		r.SetURLs(URLs{"http://a"})
		f := func(other profile, ahead time.Duration, seconds int, want string) {
			t.Helper()
			for range seconds {
				r.applyUpdate(p, &update{Clock: time.Now().Add(ahead).UnixMilli(), Profile: &other})
				r.compareSettings(Settings{"origin": 1, "rule": 2})
				<-time.After(time.Second)
			}
			got := ""
			for _, a := range r.Alerts() {
				got += a.Message
			}
			if got != want {
				t.Errorf("alerts: %q, want %q", got, want)
			}
		}
		same, other := profile{Settings: Settings{"rule": 2, "newer": 1}}, profile{Settings: Settings{"rule": 3}}
		f(same, 2*time.Second, 60, "")
		f(other, 0, 14, "")
		f(other, 0, 1, "-rule differs between this edge (a) and b")
		f(same, 0, 1, "")
		f(same, 5*time.Minute, 15, "the clock differs between this edge (a) and b (+300 s)")
		f(profile{URLs: r.URLs()}, 0, 15, sameURL+" between this edge (a) and b")
	})
}

func TestMarkExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &proxy.Viewer{Protocol: "http", Target: "/a"}
		v.Target, _ = locationAt("http://b", v)
		for _, want := range []bool{true, false} {
			if IsJustRedirected(v) != want {
				t.Errorf("%s at %v: want %v", v.Target, time.Now(), want)
			}
			<-time.After(markTTL)
		}
	})
}

func TestOneClientCannotUseUpRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, got := New(Config{}), ""
		r.applyUpdate(newPeer("b"), &update{Room: 2, Profile: &profile{URLs: URLs{"http://b"}}})
		for _, client := range []int{1, 1, 1, 2, 3} {
			got += r.Choose(&proxy.Viewer{Addr: proxytest.Addr(client), Protocol: "http"}) + ","
		}
		if got != "b,b,b,b,," {
			t.Errorf("chosen: %s", got)
		}
	})
}
