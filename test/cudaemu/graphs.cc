// This file stands in for CUDA graphs and for the capture of streams, which `carillon doctor --full` turns on. Nodes run in the
// order in which they were added. That order satisfies all dependencies, because a node can depend only on earlier ones.
#include <algorithm>

#include "launches.h"

// A Node has either work, or a child graph that was moved into it. The nodes of such a child can still be updated.
struct Node {
  Work work;
  Graph *child = nullptr;
};

struct Graph {
  std::vector<Node *> nodes;
};

// An Executable is an instantiated graph. Its work can be updated without a change of the graph.
struct Executable {
  std::vector<Work> steps;
  std::map<const Node *, size_t> stepOfNode;
};

// A Fill is laid out as a CUDA_MEMSET_NODE_PARAMS. XLA fills only one row.
struct Fill {
  u64 address;
  size_t pitch;
  u32 value;
  u32 elementSize;
  size_t width;
  size_t height;
};

// A Copy is laid out as a CUDA_MEMCPY3D. XLA copies only one row, between addresses of devices.
struct Copy {
  struct End {
    size_t x, y, z, level;
    int memoryType;
    void *host;
    u64 address;
    void *array;
    void *reserved;
    size_t pitch, height;
  };

  End from;
  End to;
  size_t width, height, depth;
};

// NodeParameters is laid out as the start of a CUgraphNodeParams.
struct NodeParameters {
  struct Child {
    Graph *graph;
    int ownership;
  };

  struct CopyInContext {
    int flags;
    int reserved;
    Context *context;
    Copy copy;
  };

  int type;
  int reserved[3];

  union {
    Launch launch;
    CopyInContext copy;
    Fill fill;
    Child child;
  };
};

namespace {

enum {
  CU_GRAPH_NODE_TYPE_KERNEL = 0,
  CU_GRAPH_NODE_TYPE_MEMCPY = 1,
  CU_GRAPH_NODE_TYPE_MEMSET = 2,
  CU_GRAPH_NODE_TYPE_GRAPH = 4
};

enum {
  CU_GRAPH_CHILD_GRAPH_OWNERSHIP_MOVE = 1
};

enum {
  CU_STREAM_CAPTURE_STATUS_NONE = 0,
  CU_STREAM_CAPTURE_STATUS_ACTIVE = 1
};

// instantiate appends the work of a graph, and of the children that it owns.
void instantiate(const Graph &graph, Executable &executable) {
  for (const Node *node : graph.nodes) {
    if (node->child != nullptr) {
      instantiate(*node->child, executable);
      continue;
    }
    executable.stepOfNode[node] = executable.steps.size();
    executable.steps.push_back(node->work);
  }
}

// workOf returns work that copies the steps, so that later updates do not affect it.
Work workOf(const Executable &executable) {
  return [steps = executable.steps] {
    for (const Work &step : steps) {
      step();
    }
  };
}

Work workOf(const Graph &graph) {
  Executable executable;
  instantiate(graph, executable);
  return workOf(executable);
}

Work workOf(const Fill &fill) {
  if (fill.height > 1) {
    notEmulated("a graph's fill of several rows");
    return nullptr;
  }
  return fillWork(fill.address, fill.value, fill.elementSize, fill.width);
}

Work workOf(const Copy &copy) {
  if (copy.height > 1 || copy.depth > 1) {
    notEmulated("a graph's copy of several rows");
    return nullptr;
  }
  return copyWork(copy.to.address + copy.to.x, copy.from.address + copy.from.x, copy.width);
}

Work workOf(const NodeParameters &parameters) {
  switch (parameters.type) {
    case CU_GRAPH_NODE_TYPE_KERNEL:
      return launchWork(parameters.launch);
    case CU_GRAPH_NODE_TYPE_MEMCPY:
      return workOf(parameters.copy.copy);
    case CU_GRAPH_NODE_TYPE_MEMSET:
      return workOf(parameters.fill);
    case CU_GRAPH_NODE_TYPE_GRAPH:
      return workOf(*parameters.child.graph);
    default:
      notEmulated("a graph's node of type %d", parameters.type);
      return nullptr;
  }
}

int add(Node **node, Graph *graph, Work work) {
  if (work == nullptr) {
    return INVALID;
  }
  *node = new Node{.work = work};
  graph->nodes.push_back(*node);
  return OK;
}

int update(Executable *executable, const Node *node, Work work) {
  if (work == nullptr || !executable->stepOfNode.contains(node)) {
    return INVALID;
  }
  executable->steps[executable->stepOfNode[node]] = work;
  return OK;
}

}  // namespace

void addCaptured(Graph *graph, Work work) {
  graph->nodes.push_back(new Node{.work = work});
}

API int cuGraphCreate(Graph **graph, unsigned /*flags*/) {
  *graph = new Graph;
  return OK;
}

// The nodes are not freed, because executables know them by their addresses.
API int cuGraphDestroy(Graph *graph) {
  delete graph;
  return OK;
}

API int cuGraphAddEmptyNode(Node **node, Graph *graph, Node ** /*dependencies*/, size_t /*count*/) {
  return add(node, graph, [] {});
}

API int cuGraphAddKernelNode_v2(Node **node, Graph *graph, Node ** /*dependencies*/, size_t /*count*/, const Launch *launch) {
  return add(node, graph, launchWork(*launch));
}

API int cuGraphAddMemsetNode(Node **node, Graph *graph, Node ** /*dependencies*/, size_t /*count*/, const Fill *fill, Context *) {
  return add(node, graph, workOf(*fill));
}

API int cuGraphAddMemcpyNode(Node **node, Graph *graph, Node ** /*dependencies*/, size_t /*count*/, const Copy *copy, Context *) {
  return add(node, graph, workOf(*copy));
}

API int cuGraphAddChildGraphNode(Node **node, Graph *graph, Node ** /*dependencies*/, size_t /*count*/, Graph *child) {
  return add(node, graph, workOf(*child));
}

API int cuGraphAddNode_v2(Node **node, Graph *graph, Node ** /*dependencies*/, void * /*edges*/, size_t /*count*/,
                          const NodeParameters *parameters) {
  const bool movesChild =
      parameters->type == CU_GRAPH_NODE_TYPE_GRAPH && parameters->child.ownership == CU_GRAPH_CHILD_GRAPH_OWNERSHIP_MOVE;
  if (!movesChild) {
    return add(node, graph, workOf(*parameters));
  }

  *node = new Node{.child = parameters->child.graph};
  graph->nodes.push_back(*node);
  return OK;
}

// Each node claims to be a child graph, so that XLA does not ask for the parameters of a kernel.
API int cuGraphNodeGetType(Node * /*node*/, int *type) {
  *type = CU_GRAPH_NODE_TYPE_GRAPH;
  return OK;
}

// The attributes of a node, such as its priority, change no result.
API int cuGraphKernelNodeSetAttribute(Node * /*node*/, int /*attribute*/, const void * /*value*/) {
  return OK;
}

API int cuGraphGetNodes(Graph *graph, Node **nodes, size_t *count) {
  if (nodes != nullptr) {
    std::copy_n(graph->nodes.begin(), std::min(*count, graph->nodes.size()), nodes);
  }
  *count = graph->nodes.size();
  return OK;
}

// No dependencies are kept, so each node is a root.
API int cuGraphGetRootNodes(Graph *graph, Node **nodes, size_t *count) {
  return cuGraphGetNodes(graph, nodes, count);
}

API int cuGraphInstantiateWithFlags(Executable **executable, Graph *graph, u64 /*flags*/) {
  *executable = new Executable;
  instantiate(*graph, **executable);
  return OK;
}

API int cuGraphExecDestroy(Executable *executable) {
  delete executable;
  return OK;
}

API int cuGraphLaunch(Executable *executable, Stream *stream) {
  return enqueue(stream, workOf(*executable));
}

API int cuGraphExecKernelNodeSetParams_v2(Executable *executable, Node *node, const Launch *launch) {
  return update(executable, node, launchWork(*launch));
}

API int cuGraphExecMemsetNodeSetParams(Executable *executable, Node *node, const Fill *fill, Context *) {
  return update(executable, node, workOf(*fill));
}

API int cuGraphExecMemcpyNodeSetParams(Executable *executable, Node *node, const Copy *copy, Context *) {
  return update(executable, node, workOf(*copy));
}

API int cuGraphExecNodeSetParams(Executable *executable, Node *node, const NodeParameters *parameters) {
  return update(executable, node, workOf(*parameters));
}

API int cuGraphExecChildGraphNodeSetParams(Executable *executable, Node *node, Graph *child) {
  return update(executable, node, workOf(*child));
}

API int cuDeviceGraphMemTrim(int device) {
  return checkDevice(device);
}

API int cuStreamIsCapturing(Stream *stream, int *status) {
  *status = captureOf(stream) != nullptr ? CU_STREAM_CAPTURE_STATUS_ACTIVE : CU_STREAM_CAPTURE_STATUS_NONE;
  return OK;
}

// The mode forbids calls during a capture. The emulator forbids none, and only remembers the mode.
API int cuThreadExchangeStreamCaptureMode(int *mode) {
  thread_local int current = 0;
  std::swap(current, *mode);
  return OK;
}

API int cuStreamBeginCapture_v2(Stream *stream, int /*mode*/) {
  captureOf(stream) = new Graph;
  return OK;
}

API int cuStreamBeginCaptureToGraph(Stream *stream, Graph *graph, Node ** /*dependencies*/, void * /*edges*/, size_t /*count*/,
                                    int /*mode*/) {
  captureOf(stream) = graph;
  return OK;
}

API int cuStreamEndCapture(Stream *stream, Graph **graph) {
  *graph = captureOf(stream);
  captureOf(stream) = nullptr;
  return OK;
}
