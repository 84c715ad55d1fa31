package system

import (
	"archive/zip"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"carillon/cluster/api"
	"carillon/internal/testing/testtool"
	"carillon/model/export"
)

const chromiumEnv = "CARILLON_CHROMIUM"

var screenshots = flag.String("screenshots", "", "`folder` for pictures of the pages")

type css = chromedp.CSS

// browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func openBrowser(t *testing.T) browser {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program(t, chromiumEnv)),
		chromedp.StartTimeout(time.Minute))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	ctx, end := chromedp.NewExecAllocator(ctx, options...)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(func() { closeTab(); end(); cancel() })
	return browser{t, ctx}
}

func (b browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// sees waits until an element has a text.
func (b browser) sees(selector, want string) {
	b.t.Helper()
	testtool.Until(b.t, selector+" with "+want, func() bool {
		text, _ := chromedp.Run(b.ctx,
			chromedp.Evaluate[string](fmt.Sprintf("document.readyState == 'complete' ? document.querySelector(%q).innerText : ''",
				selector))) // it fails while a page loads
		return strings.Contains(text, want)
	})
}

func (b browser) drop(file string) {
	for _, kind := range []input.DispatchDragEventType{
		input.DispatchDragEventTypeDragEnter, input.DispatchDragEventTypeDragOver, input.DispatchDragEventTypeDrop,
	} {
		data := &input.DragData{Items: []*input.DragDataItem{}, Files: []string{file}, DragOperationsMask: 1}
		must(chromedp.Call(b.ctx, input.DispatchDragEvent, input.DispatchDragEventParams{Type: kind, X: 300, Y: 200, Data: data}))
	}
}

// look checks that the page fits a phone and a desktop, and takes its pictures.
func (b browser) look(name string) {
	for _, width := range []int64{390, 1280} {
		b.do(chromedp.EmulateViewport(width, 800))
		if has := must(chromedp.Run(b.ctx, chromedp.Evaluate[int64]("document.documentElement.scrollWidth"))); has > width {
			b.t.Errorf("%s is %d pixels wide in a window of %d", name, has, width)
		}
		for _, scheme := range []string{"dark", "light"} {
			if *screenshots != "" {
				must(chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
					Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
				}))
				must(0, os.WriteFile(filepath.Join(*screenshots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme)),
					must(chromedp.Run(b.ctx, chromedp.FullScreenshot(100))), 0o644))
			}
		}
	}
}

// startJob drops a file, reads its preview, and starts a job.
func (b browser) startJob(url, name, keys string) {
	b.do(chromedp.Navigate(url + "/new"))
	b.drop(spec(b.t).Datasets[0].Path)
	b.sees(".preview", "rings")
	b.do(chromedp.Click(css("summary")), chromedp.SendKeys(css("[name=name]"), name), chromedp.SendKeys(css("[name=keys]"), keys))
	b.do(chromedp.Click(css("button.main")))
	b.sees("h1", name)
}

func TestADayInTheBrowser(t *testing.T) {
	b := openBrowser(t)
	c := startCluster(t)
	c.machine("m1", "go:2")
	url, _ := startServer(t, serverConfig{Dir: t.TempDir(), Base: base(t), Hub: c.hubs[0]})
	b.startJob(url, "long", "{max_steps: 100000, lanes: 2, micro_batch_size: 1, eval_steps: 100, watch: none}")
	s := c.until("two nodes train", func(s api.Status) bool { return len(s.Roster.Members) == 2 && s.Step > 20 })
	b.sees("#curve", "tokens per second")
	killed := time.Now()
	killNode(t, s, "m1:1")
	b.sees("#timeline", " is lost (")
	t.Logf("the timeline showed the kill after %.1f s", time.Since(killed).Seconds())
	b.look("running")
	b.do(chromedp.Focus(css("[value=pause]")), chromedp.KeyEvent("\r"))
	b.sees("#actions", "Resume")

	b.startJob(url, "short", "{max_steps: 20, watch: none}")
	b.sees("#result", "SHA-256")
	b.do(chromedp.Click(css("a[href*='/try?']")))
	b.sees("h1", "Try")
	for _, answered := range []string{":nth-child(2)", ":nth-child(4)"} {
		b.do(chromedp.SendKeys(css("[name=text]"), "the bell number 3 "), chromedp.Click(css("button.main")))
		b.sees("#conversation > [data-done]:not(:has(.warning))"+answered, "length limit")
	}
	b.look("chat")
	b.do(chromedp.SendKeys(css("[name=text]"), "the bell number 3 "), chromedp.Click(css("button.main + button")))
	b.sees(".answers", "base model")

	b.startJob(url, "other", "{max_steps: 20, learning_rate: 0.01, watch: none}")
	b.sees("#result", "SHA-256")
	b.do(chromedp.Navigate(url), chromedp.SendKeys(css("[name=q]"), "SHORT\r"))
	b.sees("#runs:not(:has([aria-label='compare other']))", "short")
	b.do(chromedp.Navigate(url), chromedp.Click(css("a[href$='sort=Score']")))
	b.sees("#runs", "Score ▾")
	b.sees("#runs tr:nth-child(2)", "other")
	b.do(chromedp.Click(css("[aria-label='compare short']")), chromedp.Click(css("[aria-label='compare other']")))
	b.look("runs")
	b.do(chromedp.Click(css("#runs button")))
	b.sees("main", "learning rate")
	b.sees(".headline", "other is better")
	b.look("compare")
	b.do(chromedp.Click(css("nav a[href$='/machines']")))
	b.sees("#machines", "m1")
	b.sees("#timeline", "short")
	b.sees("#queue", "No job")
	b.look("machines")
}

func TestFromAFileToAnAdapterInTheBrowser(t *testing.T) {
	b := openBrowser(t)
	downloads := t.TempDir()
	base := must(filepath.Abs("../../demo/base"))
	url, _ := startServer(t, serverConfig{Dir: t.TempDir(), Base: base})
	b.do(chromedp.Navigate(url + "/new"))
	mails := strings.SplitAfter(string(must(os.ReadFile("../../recipes/data/mails.csv"))), "\n")
	dropped := filepath.Join(t.TempDir(), "mails.csv")
	must(0, os.WriteFile(dropped, []byte(strings.Join(mails[:41], "")), 0o644)) // the Go backend is slow
	b.drop(dropped)
	b.sees("#plan", "memory needed")
	b.look("new")
	b.do(chromedp.SendKeys(css("[name=epochs]"), "many"), chromedp.SendKeys(css("[name=name]"), "mails"))
	b.do(chromedp.Click(css("button.main")))
	b.sees("#error", "expected a number")
	b.do(chromedp.SendKeys(css("[name=epochs]"), kb.End+strings.Repeat(kb.Backspace, 4)+"1"), chromedp.Click(css("button.main")))
	b.sees("#status .headline", "accuracy")
	b.look("finished")

	must(chromedp.Call(b.ctx, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{
		Behavior: "allow", DownloadPath: downloads,
	}))
	b.do(chromedp.Click(css("a[href$='/adapter']")))
	file := filepath.Join(downloads, "mails-adapter.zip")
	testtool.Until(t, "the download", func() bool { return slices.Equal(testtool.NamesIn(t, downloads), []string{filepath.Base(file)}) })
	archive := must(zip.OpenReader(file))
	adapter := filepath.Join(downloads, "adapter")
	defer archive.Close()
	must(0, os.CopyFS(adapter, archive))
	if _, _, err := export.Open(adapter); err != nil {
		t.Error(err)
	}
	t.Run("PEFT", func(t *testing.T) { runPython(t, "download.py", base, adapter) })

	b.do(chromedp.Click(css("a[href*='/try?']")))
	b.sees("h1", "Try")
	b.do(chromedp.SendKeys(css("[name=text]"), "Where is my parcel?"), chromedp.Click(css("button.main")))
	b.sees("#conversation label:nth-of-type(3)", "%")
	b.look("classes")
}
