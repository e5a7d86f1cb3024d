//go:build e2e

package api

import "testing"

func TestPatchTarget(t *testing.T) {
	const old = "http://me:pw@a/1#always,name=Door,header=K:%20v,backup=rtsp:%2F%2Fb%23max=1"
	for body, want := range map[string]string{
		`{}`: old,
		`{"password":"p@#","backups":[],"headers":[]}`: "http://me:p%40%23@a/1#always,name=Door",
		`{"headers":[],"backups":["rtsp://c",{"url":"rtsp://d","username":"u","password":"p"}]}`: "http://me:pw@a/1#" +
			"always,name=Door,backup=rtsp:%2F%2Fc,backup=rtsp:%2F%2Fu:p%40d",
		`{"url":"http://a/2","always":false,"backups":[]}`:              "http://a/2#name=Door,header=K:%20v",
		`{"url":"http://c/1","name":"","backups":[{"url":"rtsp://d"}]}`: "http://c/1#always,backup=rtsp:%2F%2Fd",
	} {
		if got, err := patchTarget(old, []byte(body)); got != want {
			t.Errorf("%s: %s (%v), want %s", body, got, err, want)
		}
	}
}
