package hlssource

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// A live playlist keeps playing through the common faults of servers and CDNs.
func TestMisbehavingPlaylistServers(t *testing.T) {
	f := func(name string, segments []int, prepare func(s *playlistServer)) {
		var want []int
		for _, n := range segments {
			want = append(want, livetest.TSNumbers(tsSegment(n))...)
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &playlistServer{start: time.Now()}
				s.HandleFunc("/", s.serveSegment)
				prepare(s)
				ctx, end := context.WithTimeout(t.Context(), time.Minute)
				defer end()
				sink := &tsSink{limit: len(want), cancel: end}
				err := s.open(t, ctx, end).Run(ctx, sink)
				if !slices.Equal(sink.got, want) {
					t.Errorf("%v (%v), want %v", sink.got, err, want)
				}
				if sink.maxGap > 4*time.Second {
					t.Errorf("a gap of %v", sink.maxGap)
				}
			})
		})
	}
	from1 := livetest.Sequence(1, 10)
	f("a cache sometimes serves a stale playlist", from1, func(s *playlistServer) {
		requests := 0
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			s.writePlaylist(w, s.newest()-requests%2, "")
			requests++
		})
	})
	f("the encoder restarts and reuses its key URL", from1, func(s *playlistServer) {
		key := func(n int) []byte { return fmt.Appendf(nil, "%016d", n/4) }
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			s.writePlaylist(w, s.newest(), "#EXT-X-KEY:METHOD=AES-128,URI=\"key\",IV=0x7\n")
		})
		newest := 0 // the last segment requested

		s.HandleFunc("/key", func(w http.ResponseWriter, _ *http.Request) {
			w.Write(key(newest)) //nolint:errcheck // in memory
		})
		s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			fmt.Sscan(r.PathValue("n"), &newest)                            //nolint:errcheck // segment 0 by default
			w.Write(encryptSegment(tsSegment(newest), key(newest), testIV)) //nolint:errcheck // in memory
		})
	})
	f("playlists are gzipped without Accept-Encoding", from1, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "gzip")
			plain, z := httptest.NewRecorder(), gzip.NewWriter(w)
			s.writePlaylist(plain, s.newest(), "")
			z.Write(plain.Body.Bytes()) //nolint:errcheck // in memory
			proxytest.Must(t, z.Close())
		})
	})
	f("the playlist is sometimes empty or a redirect to a login page", from1, func(s *playlistServer) {
		requests := 0
		s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
			switch requests++; {
			case requests%3 == 0:
				http.Redirect(w, r, "/login", http.StatusFound)
			case requests%3 == 1:
				s.writePlaylist(w, s.newest(), "")
			}
		})
		s.HandleFunc("/login", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") })
	})
	f("the playlist sometimes has no segments", from1, func(s *playlistServer) {
		requests := 0
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			if requests++; requests%2 == 0 {
				fmt.Fprint(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n")
				return
			}
			s.writePlaylist(w, s.newest(), "")
		})
	})
	f("some requests hang", from1, func(s *playlistServer) {
		lists, segments := 0, 0
		s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
			if lists++; lists == 10 {
				<-r.Context().Done()
			}
			s.writePlaylist(w, s.newest(), "")
		})
		s.HandleFunc("/5", func(w http.ResponseWriter, r *http.Request) {
			if segments++; segments == 1 {
				<-r.Context().Done()
			}
			s.serveSegment(w, r)
		})
	})
	f("segments need the playlist's cookie", from1, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			http.SetCookie(w, &http.Cookie{Name: "ticket", Value: "one"})
			s.writePlaylist(w, s.newest(), "")
		})
		s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			if _, err := r.Cookie("ticket"); err != nil {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			s.serveSegment(w, r)
		})
	})
	f("segments are missing", []int{2, 3, 4, 6, 7, 8, 9}, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { s.writePlaylist(w, s.newest(), "") })
		for _, path := range []string{"/1", "/5"} {
			s.HandleFunc(path, http.NotFound)
		}
	})
	f("six seconds are missing", []int{1, 2, 3, 4, 8, 9, 10}, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			all := httptest.NewRecorder()
			s.writePlaylist(all, s.newest(), "")
			for _, missing := range []string{"/5\n", "/6\n", "/7\n"} {
				all.Body = bytes.NewBuffer(bytes.Replace(all.Body.Bytes(), []byte(missing),
					[]byte("#EXT-X-GAP\n"+missing), 1))
			}
			w.Write(all.Body.Bytes()) //nolint:errcheck // in memory
		})
	})
	f("redirect targets expire", from1, func(s *playlistServer) {
		s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, fmt.Sprintf("/until/%03d", s.newest()+2), http.StatusFound)
		})
		s.HandleFunc("/until/{newest}", func(w http.ResponseWriter, r *http.Request) {
			if r.PathValue("newest") < fmt.Sprintf("%03d", s.newest()) {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			s.writePlaylist(w, s.newest(), "")
		})
	})
}

// A dead encoder's last playlist stays on its server. A source that reconnects to it repeats no segment.
func TestReconnectRepeatsNoSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, newest := &playlistServer{start: time.Now()}, 3
		s.HandleFunc("/", s.serveSegment)
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { s.writePlaylist(w, newest, "") })
		var before live.ResumableSource
		f := func(want ...int) {
			t.Helper()
			ctx, end := context.WithTimeout(t.Context(), 10*time.Second)
			defer end()
			source, sink := s.open(t, ctx, end), &tsSink{limit: 1000}
			next := source.(live.ResumableSource)
			next.Follow(before)
			before = next
			source.Run(ctx, sink) //nolint:errcheck // it ends with ctx
			var all []int
			for _, n := range want {
				all = append(all, livetest.TSNumbers(tsSegment(n))...)
			}
			if !slices.Equal(sink.got, all) {
				t.Errorf("%v, want segments %v", sink.got, want)
			}
		}
		f(1, 2, 3)
		f()
		before = nil // as for a new feed, or after a backup
		f()
		newest = 5
		f(4, 5)
		newest = 1000
		f(998, 999, 1000)
		newest = 3 // the encoder has restarted
		f(1, 2, 3)
	})
}

// The segments that a playlist holds in memory are bounded in bytes.
func TestSegmentMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := newPlaylistFollower(nil), make(chan *downloadedSegment, 10)
		get := func(context.Context) (*downloadedSegment, error) {
			return &downloadedSegment{data: make([]byte, maxSegmentBytes-1)}, nil
		}
		ctx, end := context.WithCancel(t.Context())
		go func() {
			defer close(got)
			for s, err := l.withBudget(ctx, get); err == nil; s, err = l.withBudget(ctx, get) {
				got <- s
			}
		}()
		synctest.Wait()
		if len(got) != 2 {
			t.Errorf("%d segments are in memory, want 2", len(got))
		}
		l.release(<-got)
		synctest.Wait()
		if len(got) != 2 {
			t.Errorf("%d segments are in memory after a release, want 2", len(got))
		}
		end()
		synctest.Wait()
	})
}
