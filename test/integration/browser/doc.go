// Package browser tests the web UI in a headless Chromium, against the built carillon program.
//
// Run the tests with make e2e SUITE=browser. They are skipped unless CARILLON_CHROMIUM names the browser.
package browser
