package httprule

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/protocol/forward"
)

// Each case has header lines that are separated by "|", and goes through both Edit and EditEncoded.
func TestEdit(t *testing.T) {
	const share = "/#response-header=Cache-Control: public%2C max-age=99,response-header=CDN-Cache-Control: max-age=99"
	const allow, cors = "Access-Control-Allow-Origin: ", "/#cors=https://a,cors=HTTPS://b:443/"
	const open = allow + "*|Access-Control-Allow-Credentials: true"
	for _, c := range []struct {
		name, rules, site string
		viewer            proxy.Viewer
		status            int
		header, want      string
	}{
		{name: "set and hide", rules: "/#response-header=x-a: 1,response-header=X-A: 2,hide-header=x-amz-*",
			header: "X-A: 0|X-Amz-Id: 7|X-Amzing: 1", want: "X-A: 1|X-A: 2|X-Amzing: 1"},
		{name: "inherited by name", rules: "/#response-header=A: 1,response-header=B: 1,response-header=C: 1," +
			"hide-header=D /a#response-header=B: 2,hide-header=C,response-header=D: 2",
			header: "D: 0", want: "A: 1|B: 2|D: 2"},
		{name: "Vary is added to", rules: "/#response-header=Vary: A", header: "Vary: B", want: "Vary: A|Vary: B"},
		{name: "listed site", rules: cors, site: "https://b", header: open,
			want: "Access-Control-Allow-Credentials: true|" + allow + "https://b|Vary: Origin"},
		{name: "other site", rules: cors + ",response-header=" + allow + "*", site: "https://b.evil", header: open,
			want: "Vary: Origin"},
		{name: "no site", rules: cors, header: open, want: "Vary: Origin"},
		{name: "all sites again", rules: cors + " /a#cors=*", site: "https://c", header: open, want: allow + "*"},
		{name: "anonymous", rules: share, header: "Cache-Control: no-store",
			want: "Cache-Control: public, max-age=99|Cdn-Cache-Control: max-age=99"},
		{name: "private", rules: share, header: "Cache-Control: Private", want: "Cache-Control: max-age=99, private"},
		{name: "private hidden", rules: "/#hide-header=cache-*", header: "Cache-Control: private",
			want: "Cache-Control: private"},
		{name: "password", rules: share, viewer: proxy.Viewer{Authorization: "Basic x"}, header: "A: 1",
			want: "A: 1|Cache-Control: max-age=99, private"},
		{name: "password and no-store", rules: share, viewer: proxy.Viewer{Authorization: "Basic x"},
			header: "Cache-Control: no-store", want: "Cache-Control: no-store"},
		{name: "cookie and Vary hidden", rules: "/#hide-header=Vary", viewer: proxy.Viewer{Cookie: "a=b"},
			header: "Vary: Cookie", want: "Cache-Control: private"},
		{name: "token cookie", rules: "/#hide-header=Set-Cookie",
			viewer: proxy.Viewer{Taken: &proxy.ConsumedCredentials{Cookie: "t"}},
			header: "Set-Cookie: a=1|Set-Cookie: t=2", want: "Cache-Control: private|Set-Cookie: t=2"},
		{name: "refusal", rules: share, status: 401, header: "Cache-Control: no-store", want: "Cache-Control: no-store"},
		{name: "error", rules: share, status: 404, header: "A: 1",
			want: "A: 1|Cache-Control: public, max-age=1|Cdn-Cache-Control: max-age=1"},
	} {
		e := Editor{Rules: setOf(t, c.rules).AppendMatches(nil, "/a"), Site: c.site, Viewer: &c.viewer}
		status, lines := max(c.status, 200), strings.ReplaceAll(c.header, "|", "\r\n")+"\r\n"
		h := http.Header{}
		forward.ParseFields(h, lines)
		e.Edit(status, h)
		encoded := string(e.EditEncoded(status, []byte("STATUS\r\n"+lines+"\r\n")))
		for _, got := range []string{"STATUS\r\n" + string(forward.AppendFields(nil, h)) + "\r\n", encoded} {
			all := strings.Split(strings.TrimSuffix(got, "\r\n\r\n"), "\r\n")[1:]
			if slices.Sort(all); strings.Join(all, "|") != c.want {
				t.Errorf("%s: got %q, want %q", c.name, all, c.want)
			}
		}
	}
}

func TestMultipartKeepsItsType(t *testing.T) {
	const multipart = "multipart/byteranges; boundary=x"
	h := http.Header{"Content-Type": {multipart}}
	Editor{Rules: setOf(t, "/#response-header=Content-Type: video/mp2t").All()}.Edit(http.StatusPartialContent, h)
	if !slices.Equal(h["Content-Type"], []string{multipart}) {
		t.Errorf("Content-Type is %q", h["Content-Type"])
	}
}
