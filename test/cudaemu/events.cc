// This file stands in for libcuda's events. An event is the time at which a stream gets to the event's last record.
#include <chrono>
#include <future>
#include <mutex>

#include "driver.h"

using Clock = std::chrono::steady_clock;
using Record = std::shared_future<Clock::time_point>;

struct Event {
  int device;
  std::mutex mutex;
  Record record;  // It is not valid before the event is first recorded.
};

namespace {

// lastRecord returns a copy, because whoever waits for a record is not affected by later ones.
Record lastRecord(Event *event) {
  std::lock_guard lock(event->mutex);
  return event->record;
}

bool isPending(const Record &record) {
  return record.valid() && record.wait_for(Clock::duration::zero()) != std::future_status::ready;
}

void waitFor(const Record &record) {
  if (record.valid()) {
    record.wait();
  }
}

}  // namespace

API int cuEventCreate(Event **event, unsigned /*flags*/) {
  if (int error = checkContext()) {
    return error;
  }
  *event = new Event{.device = currentDevice()};
  return OK;
}

API int cuEventDestroy_v2(Event *event) {
  delete event;
  return OK;
}

API int cuEventRecord(Event *event, Stream *stream) {
  int device = event->device;
  if (deviceOf(stream) != device) {
    return BAD_HANDLE;
  }

  auto reached = std::make_shared<std::promise<Clock::time_point>>();
  std::lock_guard lock(event->mutex);
  event->record = reached->get_future();
  enqueueMark(stream, [reached] { reached->set_value(Clock::now()); });
  return contextOf(device).fault;
}

API int cuStreamWaitEvent(Stream *stream, Event *event, unsigned /*flags*/) {
  Record record = lastRecord(event);
  return enqueue(stream, [record] { waitFor(record); });
}

API int cuEventSynchronize(Event *event) {
  waitFor(lastRecord(event));
  return contextOf(event->device).fault;
}

API int cuEventQuery(Event *event) {
  bool pending = isPending(lastRecord(event));
  if (int fault = contextOf(event->device).fault) {
    return fault;
  }
  return pending ? NOT_READY : OK;
}

API int cuEventElapsedTime_v2(float *milliseconds, Event *from, Event *to) {
  Record start = lastRecord(from);
  Record end = lastRecord(to);
  if (!start.valid() || !end.valid()) {
    return BAD_HANDLE;
  }
  *milliseconds = std::chrono::duration<float, std::milli>(end.get() - start.get()).count();
  return OK;
}
