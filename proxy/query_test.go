package proxy

import "testing"

func TestQueryFilter(t *testing.T) {
	f := func(list, query, want string) {
		t.Helper()
		if got := ParseQueryFilter(list, "token,utm_*").Strip(query); got != want {
			t.Errorf("%q without %q: %q, want %q", query, list, got, want)
		}
	}
	f("token", "channel=2&token=x&subtype=0", "channel=2&subtype=0")
	f("token", "token=x", "")
	f("token", "b=%2f&&a=1&A", "b=%2f&&a=1&A")
	f(" Token , x* ", "TOKEN&xyz=1&t%6fken=2&y", "y")
	f("+sid", "sid=1&token=2&utm_source=3&a", "a")
	f("sid,+x", "sid=1&token=2&x", "token=2")
	f("", "token=x", "token=x")
	f("token", "", "")
}
