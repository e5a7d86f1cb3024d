package admission

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

const (
	asChannel = "?type=video/mp2t&user=anna"
	asPage    = "?type=application/json&user=anna"
)

var oneViewerPerUser = []string{"-admission.per-user=1"}

// wantAsked is site.want, and also checks whether the request reaches the origin.
func (s *site) wantAsked(wantAsked bool, status, client int, target string) {
	s.t.Helper()
	before := s.requests
	s.want(status, client, target)
	if isAsked := s.requests > before; isAsked != wantAsked {
		s.t.Errorf("client %d, %s: the origin is asked: %v", client, target, isAsked)
	}
}

// watch starts a response that lasts for two times d.
func (s *site) watch(client int, target string, d time.Duration) {
	s.watching.Go(func() { s.want(http.StatusOK, client, target+"&pause="+d.String()) })
	synctest.Wait()
}

func TestRefusedViewerOfAChannelDoesNotReachTheOrigin(t *testing.T) {
	for _, playing := range []string{asChannel, "?type=text/html&head=G%1F%FF%10&user=anna&size=1"} {
		withSite(t, oneViewerPerUser, func(s *site) {
			s.want(http.StatusNotFound, 2, "/tv/103?missing")
			s.watch(1, "/tv/101"+playing, 11*time.Second)
			advance(12 * time.Second) // until a stream that is labeled as a page has been noticed
			s.wantAsked(false, http.StatusTooManyRequests, 2, "/tv/102"+asChannel)
			s.wantAsked(false, http.StatusTooManyRequests, 2, "/tv/102"+asChannel+"&method=HEAD")
			s.wantAsked(false, http.StatusTooManyRequests, 2, "/tv/103"+asChannel)
			s.wantAsked(true, http.StatusOK, 3, "/tv/102?type=video/mp2t&user=ben")
		})
	}
}

func TestPagesBesideAChannelAreServedAtALimit(t *testing.T) {
	withSite(t, oneViewerPerUser, func(s *site) {
		s.want(http.StatusOK, 3, "/tv/status"+asPage)
		s.watch(1, "/tv/101"+asChannel, time.Minute)
		for _, target := range []string{"/tv/status", "/tv/list/", "/tv/guide.php", "/api/status", "/tv/sub/status"} {
			s.want(http.StatusOK, 2, target+asPage)
		}
		s.want(http.StatusOK, 2, "/tv/login"+asPage+"&method=POST")
		s.want(http.StatusOK, 4, "/tv/news?type=text/html&user=ben")
		s.wantSlots(map[string]int{"/tv": 1, pagesStream: 3})
	})
}

func TestOnlyAChannelOutsideTheRootAffectsItsSiblings(t *testing.T) {
	for playing, sibling := range map[string]string{
		"/radio" + asChannel:                                   "/status",
		"/tv/101.ts" + asChannel:                               "/tv/status",
		"/api/events?type=text/event-stream&user=anna":         "/api/status",
		"/api/guide" + asPage:                                  "/api/status",
		"/api/invoice?type=application/pdf&length=2&user=anna": "/api/status",
	} {
		withSite(t, oneViewerPerUser, func(s *site) {
			s.watch(1, playing, 11*time.Second)
			advance(12 * time.Second)
			s.want(http.StatusOK, 2, sibling+asPage)
		})
	}
}

func TestChannelThatHasEndedAffectsNoSibling(t *testing.T) {
	withSite(t, oneViewerPerUser, func(s *site) {
		s.want(http.StatusOK, 1, "/api/export?type=application/pdf&user=anna")
		s.wantSlots(map[string]int{"/api": 1})
		s.want(http.StatusOK, 2, "/api/status"+asPage)
	})
}

// An origin may answer a channel with a page, such as one that says that the account is in use.
func TestPageThatBecomesAChannelLosesItsExemption(t *testing.T) {
	withSite(t, oneViewerPerUser, func(s *site) {
		s.want(http.StatusOK, 2, "/tv/102"+asPage)
		s.want(http.StatusOK, 2, "/tv/102"+asChannel)
		s.slots.sample(time.Now().Add(time.Hour))
		s.watch(1, "/tv/101"+asChannel, time.Minute)
		s.wantAsked(false, http.StatusTooManyRequests, 2, "/tv/102"+asChannel)
	})
}

func TestChannelStaysKnownAfterItsFirstViewerHasLeft(t *testing.T) {
	withSite(t, oneViewerPerUser, func(s *site) {
		s.watch(3, "/tv/101?type=video/mp2t&user=ben", time.Second)
		s.watch(1, "/tv/101"+asChannel, time.Minute)
		advance(s.o.SessionTimeout + 2*time.Second)
		s.slots.sample(time.Now())
		s.wantSlots(map[string]int{"/tv": 1})
		s.wantAsked(false, http.StatusTooManyRequests, 2, "/tv/102"+asChannel)
	})
}

func TestKnownPagesAreBounded(t *testing.T) {
	withSite(t, nil, func(s *site) {
		for n := range maxKnownPages + 1 {
			s.want(http.StatusOK, 1, "/api/"+formatID(uint64(n))+asPage)
		}
		if n := s.knownPages.Len(); n != maxKnownPages {
			t.Errorf("%d pages are known", n)
		}
	})
}
