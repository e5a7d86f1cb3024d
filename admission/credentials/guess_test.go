package credentials

import (
	"errors"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestOnlyGuessesCountTowardABan(t *testing.T) {
	users := proxytest.File(t, "users", []byte(htdigestLine("ann", "pw")))
	p := newAccessProbe(t, Options{Keys: proxytest.File(t, "keys", keysText), Users: users, Cookie: "c"})
	for isGuess, viewers := range map[bool][]proxy.Viewer{
		false: {
			{}, {Query: "token="}, {Query: "token=0"}, {Query: "token=0&jwt=0"}, {Cookie: "c=0"},
			{Authorization: "Bearer 0"}, {Authorization: "Basic 0"}, {Authorization: "Digest 0"},
			{Authorization: proxytest.BasicAuth("", "")},
		},
		true: {
			{Query: "token=00"}, {Cookie: "c=1"}, {Authorization: "Bearer ann:0"},
			{Authorization: proxytest.BasicAuth("ann", "0")}, {Query: "token=1", Cookie: "c=0"},
			{Query: "token=0", Authorization: proxytest.BasicAuth("ann", "guess")},
		},
	} {
		for i, v := range viewers {
			v.Protocol, v.Method, v.Path = "http", "GET", "/a"
			if err := p.Check(t.Context(), &v, signedAt); err == nil || errors.Is(err, ErrBad) != isGuess {
				t.Errorf("request %d, guess %v: %v", i, isGuess, err)
			}
		}
	}
}
