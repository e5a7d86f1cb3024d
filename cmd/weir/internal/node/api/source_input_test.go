//go:build e2e

package api

import "testing"

func TestCredentialsStayAtTheirServer(t *testing.T) {
	f := func(old, fields, want string) {
		t.Helper()
		got, err := patchTarget(old, []byte(`{"keep_credentials":true,`+fields+`}`))
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%s with %s: %q (%v), want %q", old, fields, got, err, want)
		}
	}
	const old = "rtsps://me:p%40@cam/1#always"
	f(old, `"url":"rtsps://cam/2"`, "rtsps://me:p%40@cam/2#always")
	f(old, `"url":"rtsps://CAM:322/2"`, "rtsps://me:p%40@CAM:322/2#always")
	f(old, `"url":"rtsps://cam/2","username":"you"`, "rtsps://you:p%40@cam/2#always")
	f(old, `"url":"rtsps://cam:323/1"`, "")
	f(old, `"url":"rtsp://cam:322/1"`, "")
	f(old, `"url":"rtsps://cam.example/1","username":"you"`, "")
	f(old, `"url":"rtsps://cam@other/1"`, "rtsps://cam@other/1#always")
	f(old, `"url":"rtsps://other/1","password":"new"`, "rtsps://me:new@other/1#always")
	f(old, `"url":"rtsps://other/1","username":"","password":""`, "rtsps://other/1#always")
	f("rtsp://token@cam/1#always", `"url":"rtsp://cam/2"`, "rtsp://token@cam/2#always")
	f("rtsp://token@cam/1#always", `"url":"rtsp://other/2"`, "rtsp://other/2#always")
}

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
