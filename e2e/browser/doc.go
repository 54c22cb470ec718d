// Package browser tests the web page in Chromium, and its job console also in Firefox, against networks of real
// processes. It also has tools for developing the page:
//
//	go test -C e2e ./browser -browser.serve=127.0.0.1:7070     # serve a busy network until Ctrl-C
//	go test -C e2e ./browser -browser.pictures=DIR             # screenshots of all views in four sizes, dark and light
//	go test -C e2e ./browser -run Console -browser.pictures=DIR # screenshots of the views of a queue and a log
//	go test -C e2e ./browser -browser.picture=$PWD/docs/pictures/page.webp
//	go test -C e2e ./browser -run '^$' -bench Page -benchtime 1x # frame rate with 300 nodes
package browser
