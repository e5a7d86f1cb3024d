package admission

import (
	"net/http"
	"testing"
	"time"
)

const (
	asChannel = "?type=video/mp2t&user=anna"
	asPage    = "?type=application/json&user=anna"
)

var oneViewerPerUser = []string{"-admission.per-subject=1"}

// wantAsked is site.want, and also checks whether the request reaches the origin.
func (s *site) wantAsked(wantAsked bool, status, client int, target string) {
	s.t.Helper()
	before := s.requests
	s.want(status, client, target)
	if isAsked := s.requests > before; isAsked != wantAsked {
		s.t.Errorf("client %d, %s: the origin is asked: %v", client, target, isAsked)
	}
}

func TestRefusedViewerOfAChannelDoesNotReachTheOrigin(t *testing.T) {
	for _, playing := range []string{asChannel, "?type=text/html&size=5&head=G%1F%FF%10&user=anna"} {
		withSite(t, oneViewerPerUser, func(s *site) {
			s.want(http.StatusNotFound, 2, "/tv/103?missing")
			s.want(http.StatusOK, 1, "/tv/101"+playing)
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
		s.want(http.StatusOK, 1, "/tv/101"+asChannel)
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
		"/radio" + asChannel:                           "/status",
		"/tv/101.ts" + asChannel:                       "/tv/status",
		"/api/events?type=text/event-stream&user=anna": "/api/status",
		"/api/guide" + asPage + "&size=5":              "/api/status",
	} {
		withSite(t, oneViewerPerUser, func(s *site) {
			s.want(http.StatusOK, 1, playing)
			s.want(http.StatusOK, 2, sibling+asPage)
		})
	}
}

// An origin may answer a channel with a page, such as one that says that the account is in use.
func TestPageThatBecomesAChannelLosesItsExemption(t *testing.T) {
	withSite(t, oneViewerPerUser, func(s *site) {
		s.want(http.StatusOK, 2, "/tv/102"+asPage)
		s.want(http.StatusOK, 2, "/tv/102"+asChannel)
		s.slots.sample(time.Now().Add(time.Hour))
		s.want(http.StatusOK, 1, "/tv/101"+asChannel)
		s.wantAsked(false, http.StatusTooManyRequests, 2, "/tv/102"+asChannel)
	})
}

func TestChannelStaysKnownAfterItsFirstViewerHasLeft(t *testing.T) {
	withSite(t, oneViewerPerUser, func(s *site) {
		s.want(http.StatusOK, 3, "/tv/101?type=video/mp2t&user=ben")
		advance(s.o.Window / 2)
		s.want(http.StatusOK, 1, "/tv/101"+asChannel)
		advance(s.o.Window / 2)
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
