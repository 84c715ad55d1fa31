// This file stands in for libcuda's streams. Each stream has a thread, so that its work really is asynchronous.
#include <cfenv>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <set>
#include <thread>

#include "driver.h"

// A Stream does its work in order. It is never freed, because its thread may outlive cuStreamDestroy.
struct Stream {
 public:
  explicit Stream(int device) : device(device) {}

  const int device;
  Graph *capture = nullptr;

  void push(Work work) {
    std::lock_guard lock(mutex);
    if (pushed == 0) {
      std::thread(&Stream::serve, this).detach();
    }
    queue.push_back(std::move(work));
    pushed++;
    changed.notify_all();
  }

  bool isIdle() {
    std::lock_guard lock(mutex);
    return finished == pushed;
  }

  // wait returns when the work that was pushed before the call is done.
  void wait() {
    std::unique_lock lock(mutex);
    u64 goal = pushed;
    while (finished < goal) {
      changed.wait(lock);
    }
  }

 private:
  void serve() {
    // The thread has inherited the floating-point mode of one of XLA's, which may flush subnormal numbers to zero.
    fesetenv(FE_DFL_ENV);

    std::unique_lock lock(mutex);
    while (true) {
      while (queue.empty()) {
        changed.wait(lock);
      }
      Work work = std::move(queue.front());
      queue.pop_front();

      lock.unlock();
      work();
      lock.lock();

      finished++;
      changed.notify_all();
    }
  }

  std::mutex mutex;
  std::condition_variable changed;
  std::deque<Work> queue;
  u64 pushed = 0;
  u64 finished = 0;
};

namespace {

// The handles up to CU_STREAM_PER_THREAD name the default stream of the current context.
constexpr u64 CU_STREAM_PER_THREAD = 2;

std::mutex tableMutex;  // It guards streams and defaultStreams.
auto &streams = *new std::set<Stream *>;
Stream *defaultStreams[kMaxGpus];

// resolve returns the stream that a handle names.
Stream &resolve(Stream *handle) {
  if (u64(handle) > CU_STREAM_PER_THREAD) {
    return *handle;
  }

  int device = std::max(currentDevice(), 0);
  std::lock_guard lock(tableMutex);
  if (defaultStreams[device] == nullptr) {
    defaultStreams[device] = new Stream(device);
    streams.insert(defaultStreams[device]);
  }
  return *defaultStreams[device];
}

std::set<Stream *> allStreams() {
  std::lock_guard lock(tableMutex);
  return streams;
}

// attempt does work unless the context is ruined, and ruins the context if the work fails.
void attempt(Context &context, const Work &work) {
  if (context.fault != OK) {
    return;
  }

  try {
    work();
  } catch (const Fault &fault) {
    if (fault.code == NOT_SUPPORTED) {
      notEmulated("%s", fault.why.c_str());
    } else {
      note("fault: %s", fault.why.c_str());
    }
    context.fault = fault.code;
  } catch (const std::exception &exception) {
    context.fault = notEmulated("work on a stream: %s", exception.what());
  }
}

}  // namespace

int enqueue(Stream *handle, Work work) {
  Stream &stream = resolve(handle);
  if (stream.capture != nullptr) {
    addCaptured(stream.capture, std::move(work));
    return OK;
  }

  Context &context = contextOf(stream.device);
  if (int fault = context.fault) {
    return fault;
  }
  stream.push([&context, work = std::move(work)] { attempt(context, work); });
  return OK;
}

void enqueueMark(Stream *stream, Work work) {
  resolve(stream).push(std::move(work));
}

int deviceOf(Stream *stream) {
  return resolve(stream).device;
}

Graph *&captureOf(Stream *stream) {
  return resolve(stream).capture;
}

API int cuStreamCreate(Stream **stream, unsigned /*flags*/) {
  if (int error = checkContext()) {
    return error;
  }
  *stream = new Stream(currentDevice());

  std::lock_guard lock(tableMutex);
  streams.insert(*stream);
  return OK;
}

API int cuStreamCreateWithPriority(Stream **stream, unsigned flags, int /*priority*/) {
  return cuStreamCreate(stream, flags);
}

API int cuCtxGetStreamPriorityRange(int *least, int *greatest) {
  *least = 0;
  *greatest = -5;
  return OK;
}

API int cuStreamDestroy_v2(Stream *stream) {
  std::lock_guard lock(tableMutex);
  streams.erase(stream);
  return OK;
}

API int cuStreamGetCtx(Stream *stream, Context **context) {
  *context = &contextOf(deviceOf(stream));
  return OK;
}

API int cuStreamQuery(Stream *stream) {
  bool isIdle = resolve(stream).isIdle();
  if (int fault = contextOf(deviceOf(stream)).fault) {
    return fault;
  }
  return isIdle ? OK : NOT_READY;
}

API int cuStreamSynchronize(Stream *stream) {
  resolve(stream).wait();
  return contextOf(deviceOf(stream)).fault;
}

API int cuCtxSynchronize() {
  for (Stream *stream : allStreams()) {
    if (stream->device == currentDevice()) {
      stream->wait();
    }
  }
  return checkContext();
}

// As on a GPU, the function is not called after a Fault.
API int cuLaunchHostFunc(Stream *stream, void (*function)(void *), void *data) {
  return enqueue(stream, [=] { function(data); });
}
