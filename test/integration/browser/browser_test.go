package browser

import (
	"archive/zip"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"carillon/export"
	"carillon/internal/testtool"
)

var screenshots = flag.String("screenshots", "", "`directory` for pictures of the pages")

type css = chromedp.CSS

// browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func openBrowser(t *testing.T, chromium string) browser {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(chromium), chromedp.StartTimeout(time.Minute))

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	ctx, quit := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(quit)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)

	return browser{t: t, ctx: ctx}
}

func (b browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// waitForText waits until the text of the selected element contains want.
func (b browser) waitForText(selector, want string) {
	b.t.Helper()
	script := fmt.Sprintf("document.readyState == 'complete' ? document.querySelector(%q).innerText : ''", selector)

	testtool.Until(b.t, selector+" with "+want, func() bool {
		// The script fails while a page loads.
		text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](script))
		return strings.Contains(text, want)
	})
}

// drop drags a file onto the page.
func (b browser) drop(file string) {
	for _, kind := range []input.DispatchDragEventType{
		input.DispatchDragEventTypeDragEnter, input.DispatchDragEventTypeDragOver, input.DispatchDragEventTypeDrop,
	} {
		data := &input.DragData{Items: []*input.DragDataItem{}, Files: []string{file}, DragOperationsMask: 1}
		must(chromedp.Call(b.ctx, input.DispatchDragEvent, input.DispatchDragEventParams{Type: kind, X: 300, Y: 200, Data: data}))
	}
}

// checkLayout checks that the page fits a phone and a desktop. With -screenshots, it also saves pictures of the page.
func (b browser) checkLayout(name string) {
	for _, width := range []int64{390, 1280} {
		b.do(chromedp.EmulateViewport(width, 800))
		if has := must(chromedp.Run(b.ctx, chromedp.Evaluate[int64]("document.documentElement.scrollWidth"))); has > width {
			b.t.Errorf("%s is %d pixels wide in a window of %d", name, has, width)
		}

		if *screenshots == "" {
			continue
		}
		for _, scheme := range []string{"dark", "light"} {
			must(chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
			}))
			file := filepath.Join(*screenshots, fmt.Sprintf("%s-%d-%s.png", name, width, scheme))
			must(0, os.WriteFile(file, must(chromedp.Run(b.ctx, chromedp.FullScreenshot(100))), 0o644))
		}
	}
}

// startJob drops a file, reads its preview, and starts a job.
func (b browser) startJob(url, name, keys string) {
	b.do(chromedp.Navigate(url + "/new"))
	b.drop(writeBells(b.t))
	b.waitForText(".preview", "rings")

	b.do(chromedp.Click(css("summary")), chromedp.SendKeys(css("[name=name]"), name), chromedp.SendKeys(css("[name=keys]"), keys))
	b.do(chromedp.Click(css("button.main")))
	b.waitForText("h1", name)
}

func TestADayInTheBrowser(t *testing.T) {
	chromium := programFromEnv(t, "CARILLON_CHROMIUM")
	exe := buildCarillon(t)
	b := openBrowser(t, chromium)
	c := startCluster(t, exe)
	url := startServer(t, exe, writeTinyModel(t), "--coordinators", c.address)

	// A long job loses a node, and is paused with the keyboard.
	b.startJob(url, "long", "{max_steps: 100000, lanes: 2, micro_batch_size: 1, eval_steps: 100, watch: none}")
	victim := c.awaitTraining("m1:1", 20)
	b.waitForText("#curve", "tokens per second")
	killed := time.Now()
	must(0, syscall.Kill(victim, syscall.SIGKILL))
	b.waitForText("#timeline", " is lost (")
	t.Logf("the timeline showed the kill after %.1f s", time.Since(killed).Seconds())
	b.checkLayout("running")
	b.do(chromedp.Focus(css("[value=pause]")), chromedp.KeyEvent("\r"))
	b.waitForText("#actions", "Resume")

	// A short job finishes, and the user chats with its model.
	b.startJob(url, "short", "{max_steps: 20, watch: none}")
	b.waitForText("#result", "SHA-256")
	b.do(chromedp.Click(css("a[href*='/try?']")))
	b.waitForText("h1", "Try")
	for _, answered := range []string{":nth-child(2)", ":nth-child(4)"} {
		b.do(chromedp.SendKeys(css("[name=text]"), "the bell number 3 "), chromedp.Click(css("button.main")))
		b.waitForText("#conversation > [data-done]:not(:has(.warning))"+answered, "length limit")
	}
	b.checkLayout("chat")
	b.do(chromedp.SendKeys(css("[name=text]"), "the bell number 3 "), chromedp.Click(css("button.main + button")))
	b.waitForText(".answers", "base model")

	// The user searches and sorts the runs.
	b.startJob(url, "other", "{max_steps: 20, learning_rate: 0.01, watch: none}")
	b.waitForText("#result", "SHA-256")
	b.do(chromedp.Navigate(url), chromedp.SendKeys(css("[name=q]"), "SHORT\r"))
	b.waitForText("#runs:not(:has(tr:nth-child(3)))", "short")
	b.do(chromedp.Navigate(url), chromedp.Click(css("a[href$='sort=Score']")))
	b.waitForText("#runs", "Score ▾")
	b.waitForText("#runs tr:nth-child(2)", "other")
	b.checkLayout("runs")

	b.do(chromedp.Click(css("nav a[href$='/machines']")))
	b.waitForText("#machines", "m1")
	b.waitForText("#timeline", "short")
	b.waitForText("#queue", "No job")
	b.checkLayout("machines")
}

func TestFromAFileToAnAdapterInTheBrowser(t *testing.T) {
	chromium := programFromEnv(t, "CARILLON_CHROMIUM")
	exe := buildCarillon(t)
	b := openBrowser(t, chromium)
	downloads := t.TempDir()
	base := must(filepath.Abs("../../../demo/base"))
	url := startServer(t, exe, base)

	// The file has only 40 mails, because the Go backend is slow.
	mails := strings.SplitAfter(string(must(os.ReadFile("../../../recipes/data/mails.csv"))), "\n")
	dropped := filepath.Join(t.TempDir(), "mails.csv")
	must(0, os.WriteFile(dropped, []byte(strings.Join(mails[:41], "")), 0o644))

	b.do(chromedp.Navigate(url + "/new"))
	b.drop(dropped)
	b.waitForText("#plan", "memory needed")
	b.checkLayout("new")

	// The form rejects a mistake, and the corrected job finishes.
	b.do(chromedp.SendKeys(css("[name=epochs]"), "many"), chromedp.SendKeys(css("[name=name]"), "mails"))
	b.do(chromedp.Click(css("button.main")))
	b.waitForText("#error", "expected a number")
	b.do(chromedp.SendKeys(css("[name=epochs]"), kb.End+strings.Repeat(kb.Backspace, 4)+"1"), chromedp.Click(css("button.main")))
	b.waitForText("#status .headline", "accuracy")
	b.checkLayout("finished")

	// The downloaded adapter can be loaded.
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

	t.Run("PEFT", func(t *testing.T) {
		python := programFromEnv(t, "CARILLON_PYTHON")
		out, err := testtool.Command(t, python, "-W", "ignore", "download.py", exe, base, adapter).CombinedOutput()
		t.Logf("%s", out)
		if err != nil {
			t.Error(err)
		}
	})

	b.do(chromedp.Click(css("a[href*='/try?']")))
	b.waitForText("h1", "Try")
	b.do(chromedp.SendKeys(css("[name=text]"), "Where is my parcel?"), chromedp.Click(css("button.main")))
	b.waitForText("#conversation label:nth-of-type(3)", "%")
	b.checkLayout("classes")
}
