# This file builds the emulator in the folder OUT. Use the script run, which holds a lock during the build.

ifndef OUT
$(error OUT is not set; build the emulator with test/cudaemu/run true)
endif

SOURCES := $(filter-out nvidia-smi.cc,$(wildcard *.cc */*.cc))
OBJECTS := $(SOURCES:%.cc=$(OUT)/obj/%.o)
SMI_OBJECTS := $(addprefix $(OUT)/obj/,nvidia-smi.o machine.o ledger.o log.o)
LIBRARIES := $(addprefix $(OUT)/lib/,libcuda.so.1 libcudart.so.13 libcublas.so.13 libcublasLt.so.13 libcudnn.so.9 libnvidia-ml.so.1)

# The compiler must not fuse a product with a sum, because that would change the bits.
FLAGS := -std=gnu++23 -Wall -fPIC -fvisibility=hidden -fno-strict-aliasing -ffp-contract=off -fno-math-errno -fno-trapping-math

# Only the code that computes is worth the optimizer's time. It is built for this machine's processor.
OPTIMIZE := -O0
$(filter $(OUT)/obj/ptx/%,$(OBJECTS)) $(OUT)/obj/product.o: OPTIMIZE := -O3 -march=native -fopenmp-simd
$(OUT)/obj/cudnn_graph.o: OPTIMIZE := -O2 -march=native
$(OUT)/obj/memory.o $(OUT)/obj/copies.o: OPTIMIZE := -O2

all: $(LIBRARIES) $(OUT)/bin/nvidia-smi

$(OUT)/obj/%.o: %.cc
	mkdir -p $(@D)
	g++ $(FLAGS) $(OPTIMIZE) -iquote $(OUT) -MMD -MP -c -o $@ $<

# A new file replaces the old one in one step, because other processes may be using it.
$(OUT)/lib/libcudaemu.so: $(OBJECTS)
	mkdir -p $(@D)
	g++ -shared -pthread -Wl,-Bsymbolic,--no-undefined -o $@.new $^
	mv $@.new $@

$(OUT)/bin/nvidia-smi: $(SMI_OBJECTS)
	mkdir -p $(@D)
	g++ -o $@.new $^
	mv $@.new $@

# libcudaemu.so has all the code. An empty library with each of NVIDIA's names depends on it, and is loaded before the real one.
$(LIBRARIES): | $(OUT)/lib/libcudaemu.so
	g++ -shared -nostdlib -Wl,-soname,$(@F),--no-as-needed -o $@ $(OUT)/lib/libcudaemu.so

# missing.cc needs the names that the installed plugins may call. The list is made again when a plugin is installed.
PLUGINS := $(wildcard $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/carillon/xla/cuda*/site/jax_plugins/*/xla_cuda_plugin.so)
SITES := $(foreach plugin,$(PLUGINS),$(abspath $(dir $(plugin))../..))

$(OUT)/obj/missing.o: $(OUT)/imports.inc

$(OUT)/imports.inc: list-imports $(SITES)
	./list-imports $(PLUGINS) >$@.new
	mv $@.new $@

-include $(OBJECTS:.o=.d) $(OUT)/obj/nvidia-smi.d
