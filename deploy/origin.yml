# A MediaMTX origin for experiments, with one live stream that ffmpeg generates.
hls: no
rtmp: no
srt: no
webrtc: no

paths:
  live/clock:
    runOnInit: >-
      ffmpeg -loglevel error -re
      -f lavfi -i testsrc2=size=640x360:rate=25
      -f lavfi -i sine=frequency=440:sample_rate=48000
      -c:v libx264 -preset veryfast -tune zerolatency -g 25 -pix_fmt yuv420p
      -c:a aac -b:a 96k
      -f rtsp -rtsp_transport tcp rtsp://127.0.0.1:$RTSP_PORT/$MTX_PATH
    runOnInitRestart: yes
